import io.lettuce.core.ReadFrom;
import io.lettuce.core.RedisClient;
import io.lettuce.core.RedisURI;
import io.lettuce.core.codec.StringCodec;
import io.lettuce.core.masterreplica.MasterReplica;
import java.time.Duration;
import java.util.Set;
import java.util.function.ToLongFunction;
import redis.clients.jedis.HostAndPort;
import redis.clients.jedis.RedisSentinelClient;

/** Counts with Lettuce and Jedis through the Sentinel port that is its argument. See python/failover_test.py. */
public final class SentinelClients {
    private SentinelClients() {}

    public static void main(String[] arguments) {
        int port = Integer.parseInt(arguments[0]);
        var uri = RedisURI.Builder.sentinel("127.0.0.1", port, "mymaster").withTimeout(Duration.ofSeconds(5)).build();
        var lettuce = RedisClient.create();
        // The first connection asks for the master when it reconnects. The second relies on events.
        var plain = lettuce.connect(uri);
        var withReplicas = MasterReplica.connect(lettuce, StringCodec.UTF8, uri);
        withReplicas.setReadFrom(ReadFrom.REPLICA);
        boolean isReplica = withReplicas.sync().info("replication").contains("role:slave");
        System.out.println("lettuce-replicas " + (isReplica ? "slave" : "master"));
        var sentinels = Set.of(new HostAndPort("127.0.0.1", port));
        var jedis = RedisSentinelClient.builder().masterName("mymaster").sentinels(sentinels).build();

        count("lettuce", plain.sync()::incr);
        count("lettuce-replicas", withReplicas.sync()::incr);
        count("jedis", jedis::incr);
    }

    private static void count(String name, ToLongFunction<String> increment) {
        Loop.start(name, turn -> name + " " + increment.applyAsLong(name));
    }
}
