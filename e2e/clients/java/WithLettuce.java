import io.lettuce.core.ReadFrom;
import io.lettuce.core.RedisClient;
import io.lettuce.core.RedisURI;
import io.lettuce.core.cluster.ClusterClientOptions;
import io.lettuce.core.cluster.ClusterTopologyRefreshOptions;
import io.lettuce.core.cluster.RedisClusterClient;
import io.lettuce.core.cluster.api.sync.RedisClusterCommands;
import io.lettuce.core.cluster.models.partitions.RedisClusterNode.NodeFlag;
import io.lettuce.core.codec.StringCodec;
import io.lettuce.core.masterreplica.MasterReplica;
import io.lettuce.core.masterreplica.StatefulRedisMasterReplicaConnection;
import io.lettuce.core.resource.ClientResources;
import io.lettuce.core.resource.NettyCustomizer;
import io.netty.channel.Channel;
import io.netty.channel.ChannelDuplexHandler;
import io.netty.channel.ChannelHandlerContext;
import io.netty.channel.ChannelPromise;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;

/** The settings of Lettuce in docs/develop/libraries.md. */
final class WithLettuce {
    private WithLettuce() {}

    /** Closes a connection that stays silent for a second after a request. */
    static final class CloseWhenSilent extends ChannelDuplexHandler {
        private Future<?> alarm;

        @Override public void write(ChannelHandlerContext context, Object request, ChannelPromise promise) {
            if (alarm == null) alarm = context.executor().schedule(() -> context.close(), 1, TimeUnit.SECONDS);
            context.write(request, promise);
        }

        @Override public void channelRead(ChannelHandlerContext context, Object reply) {
            if (alarm != null) alarm.cancel(false);
            alarm = null;
            context.fireChannelRead(reply);
        }
    }

    static final ClientResources RESOURCES = ClientResources.builder().nettyCustomizer(new NettyCustomizer() {
        @Override public void afterChannelInitialized(Channel channel) {
            channel.pipeline().addFirst(new CloseWhenSilent());
        }
    }).build();

    static RedisURI uri(String mode, List<String> addresses) {
        String rest = String.join(",", addresses) + "?timeout=1s";
        return RedisURI.create(mode.equals("sentinel") ? "redis-sentinel://" + rest + "#mymaster" : "redis://" + rest);
    }

    static RedisClusterCommands<String, String> connect(String mode, List<String> addresses) {
        if (!mode.equals("cluster")) return RedisClient.create(RESOURCES, uri(mode, addresses)).connect().sync();
        var client = RedisClusterClient.create(RESOURCES, uri(mode, addresses));
        var refresh = ClusterTopologyRefreshOptions.builder().enablePeriodicRefresh(Duration.ofSeconds(1)).build();
        client.setOptions(ClusterClientOptions.builder().topologyRefreshOptions(refresh)
            .nodeFilter(node -> !node.is(NodeFlag.FAIL)).build());
        var connection = client.connect();
        connection.setReadFrom(ReadFrom.REPLICA); // Optional: read from replicas.
        return connection.sync();
    }

    /** This connection relies on the events of the Sentinels, whereas a plain one asks them when it reconnects. */
    static StatefulRedisMasterReplicaConnection<String, String> connectWithReplicas(List<String> addresses) {
        return MasterReplica.connect(RedisClient.create(RESOURCES), StringCodec.UTF8, uri("sentinel", addresses));
    }
}
