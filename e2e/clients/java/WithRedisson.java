import java.util.List;
import org.redisson.Redisson;
import org.redisson.api.RedissonClient;
import org.redisson.config.BaseConfig;
import org.redisson.config.Config;

/** The settings of Redisson in docs/develop/libraries.md. */
final class WithRedisson {
    private WithRedisson() {}

    static RedissonClient connect(String mode, List<String> addresses) {
        var uris = addresses.stream().map(address -> "redis://" + address).toArray(String[]::new);
        var config = new Config();
        BaseConfig<?> servers = switch (mode) {
            case "sentinel" -> config.useSentinelServers().setMasterName("mymaster").addSentinelAddress(uris);
            case "cluster" -> config.useClusterServers().addNodeAddress(uris).setScanInterval(1000);
            default -> config.useSingleServer().setAddress(uris[0]);
        };
        servers.setConnectTimeout(2000).setTimeout(2000).setPingConnectionInterval(2000).setRetryAttempts(0);
        return Redisson.create(config);
    }
}
