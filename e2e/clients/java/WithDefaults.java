import io.lettuce.core.RedisClient;
import io.lettuce.core.cluster.api.sync.RedisClusterCommands;
import java.util.List;
import java.util.stream.Collectors;
import org.redisson.Redisson;
import org.redisson.api.RedissonClient;
import org.redisson.config.Config;
import redis.clients.jedis.HostAndPort;
import redis.clients.jedis.RedisSentinelClient;
import redis.clients.jedis.UnifiedJedis;

/** Clients that are given only the addresses of the Sentinels and the name of the master. */
final class WithDefaults {
    private WithDefaults() {}

    static UnifiedJedis jedis(List<String> addresses) {
        var nodes = addresses.stream().map(HostAndPort::from).collect(Collectors.toSet());
        return RedisSentinelClient.builder().masterName("mymaster").sentinels(nodes).build();
    }

    static RedisClusterCommands<String, String> lettuce(List<String> addresses) {
        return RedisClient.create("redis-sentinel://" + String.join(",", addresses) + "#mymaster").connect().sync();
    }

    static RedissonClient redisson(List<String> addresses) {
        var uris = addresses.stream().map(address -> "redis://" + address).toArray(String[]::new);
        var config = new Config();
        config.useSentinelServers().setMasterName("mymaster").addSentinelAddress(uris);
        return Redisson.create(config);
    }
}
