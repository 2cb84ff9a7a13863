import io.lettuce.core.ReadFrom;
import io.lettuce.core.cluster.api.sync.RedisClusterCommands;
import java.time.Duration;
import java.time.LocalTime;
import java.util.List;
import java.util.concurrent.locks.LockSupport;
import java.util.function.Consumer;
import java.util.function.Supplier;
import java.util.function.ToLongFunction;
import org.redisson.client.codec.StringCodec;

/** Counts with Jedis, Lettuce and Redisson. See python/failover_test.py. */
public final class Count {
    private record Client(Consumer<String> read, ToLongFunction<String> increment) {
        static Client of(RedisClusterCommands<String, String> lettuce) {
            return new Client(lettuce::get, lettuce::incr);
        }
    }

    private Count() {}

    public static void main(String[] arguments) {
        String mode = arguments[0];
        var addresses = List.of(arguments).subList(1, arguments.length);
        boolean usesDefaults = mode.equals("defaults");
        start(mode, "jedis", () -> {
            var jedis = usesDefaults ? WithDefaults.jedis(addresses) : WithJedis.connect(mode, addresses);
            return new Client(jedis::get, jedis::incr);
        });
        start(mode, "redisson", () -> {
            var redisson = usesDefaults ? WithDefaults.redisson(addresses) : WithRedisson.connect(mode, addresses);
            return new Client(
                key -> redisson.getBucket(key, StringCodec.INSTANCE).get(),
                key -> redisson.getAtomicLong(key).incrementAndGet());
        });
        start(mode, "lettuce", () -> {
            var lettuce = usesDefaults ? WithDefaults.lettuce(addresses) : WithLettuce.connect(mode, addresses);
            return Client.of(lettuce);
        });
        if (mode.equals("sentinel")) {
            start(mode, "lettuce-replicas", () -> {
                var connection = WithLettuce.connectWithReplicas(addresses);
                connection.setReadFrom(ReadFrom.REPLICA);
                boolean isReplica = connection.sync().info("replication").contains("role:slave");
                System.out.println("lettuce-replicas " + (isReplica ? "slave" : "master"));
                return Client.of(connection.sync());
            });
        }
    }

    private static void start(String mode, String name, Supplier<Client> connect) {
        new Thread(() -> {
            Client client = retry(name, connect);
            while (true) {
                for (char tag : System.getenv("TAGS").toCharArray()) {
                    String key = mode + "/" + name + ":{" + tag + "}";
                    long number = retry(name, () -> {
                        client.read().accept(key);
                        return client.increment().applyAsLong(key);
                    });
                    System.out.println(key + " " + number);
                    pause();
                }
            }
        }).start();
    }

    private static <T> T retry(String name, Supplier<T> work) {
        while (true) {
            try {
                return work.get();
            } catch (RuntimeException error) {
                System.err.println(LocalTime.now() + " " + name + " " + error);
                pause();
            }
        }
    }

    private static void pause() {
        LockSupport.parkNanos(Duration.ofMillis(50).toNanos());
    }
}
