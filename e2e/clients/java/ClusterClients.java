import io.lettuce.core.ReadFrom;
import io.lettuce.core.RedisURI;
import io.lettuce.core.cluster.RedisClusterClient;
import java.time.Duration;
import java.util.Set;
import java.util.function.Consumer;
import java.util.function.ToLongFunction;
import redis.clients.jedis.HostAndPort;

/** Counts with Lettuce and Jedis in the cluster whose first port is its argument. See python/cluster_test.py. */
public final class ClusterClients {
    private static final int COUNTERS = 16;

    private ClusterClients() {}

    public static void main(String[] arguments) {
        int port = Integer.parseInt(arguments[0]);
        var uri = RedisURI.Builder.redis("127.0.0.1", port).withTimeout(Duration.ofSeconds(5)).build();
        var lettuce = RedisClusterClient.create(uri).connect();
        lettuce.setReadFrom(ReadFrom.REPLICA);
        var nodes = Set.of(new HostAndPort("127.0.0.1", port));
        var jedis = redis.clients.jedis.RedisClusterClient.builder().nodes(nodes).build();

        count("lettuce", lettuce.sync()::incr, lettuce.sync()::get);
        count("jedis", jedis::incr, jedis::get);
    }

    private static void count(String name, ToLongFunction<String> increment, Consumer<String> read) {
        Loop.start(name, turn -> {
            String key = name + ":" + turn % COUNTERS;
            long number = increment.applyAsLong(key);
            read.accept(key);
            return key + " " + number;
        });
    }
}
