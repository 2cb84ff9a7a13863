import java.time.Duration;
import java.util.List;
import java.util.stream.Collectors;
import redis.clients.jedis.DefaultJedisClientConfig;
import redis.clients.jedis.HostAndPort;
import redis.clients.jedis.RedisClient;
import redis.clients.jedis.RedisClusterClient;
import redis.clients.jedis.RedisSentinelClient;
import redis.clients.jedis.UnifiedJedis;

/** The settings of Jedis in docs/develop/libraries.md. */
final class WithJedis {
    private WithJedis() {}

    static UnifiedJedis connect(String mode, List<String> addresses) {
        var nodes = addresses.stream().map(HostAndPort::from).collect(Collectors.toSet());
        var config = DefaultJedisClientConfig.builder().timeoutMillis(2000).build();
        return switch (mode) {
            case "sentinel" -> RedisSentinelClient.builder().masterName("mymaster").sentinels(nodes)
                .clientConfig(config).sentinelClientConfig(config).build();
            case "cluster" -> RedisClusterClient.builder().nodes(nodes).clientConfig(config)
                .maxTotalRetriesDuration(Duration.ofSeconds(2)).topologyRefreshPeriod(Duration.ofSeconds(2)).build();
            default -> RedisClient.builder().hostAndPort(nodes.iterator().next()).clientConfig(config).build();
        };
    }
}
