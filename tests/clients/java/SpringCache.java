import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.stream.IntStream;
import org.springframework.cache.Cache;
import org.springframework.dao.DataAccessException;
import org.springframework.data.redis.cache.RedisCacheConfiguration;
import org.springframework.data.redis.cache.RedisCacheManager;
import org.springframework.data.redis.connection.RedisStandaloneConfiguration;
import org.springframework.data.redis.connection.jedis.JedisClientConfiguration;
import org.springframework.data.redis.connection.jedis.JedisConnectionFactory;

/** The cache of Spring Data Redis through four nodes at once. The last node is killed meanwhile. */
public final class SpringCache {
    static final int VICTIM = 3;
    static final int ROUNDS = 60;

    static Cache cache(int node) {
        var factory = new JedisConnectionFactory(
                new RedisStandaloneConfiguration(Suite.ENDPOINT.host(), Suite.ENDPOINT.port() + node),
                JedisClientConfiguration.builder().readTimeout(Duration.ofMinutes(1)).build());
        factory.afterPropertiesSet();
        var defaults = RedisCacheConfiguration.defaultCacheConfig().entryTtl(Duration.ofMinutes(10));
        return RedisCacheManager.builder(factory).cacheDefaults(defaults).build().getCache("app");
    }

    static void compete(int node) {
        Cache cache = cache(node);
        try {
            for (int at = 0; at < ROUNDS; at++) {
                if (node == 0 && at == ROUNDS / 3) {
                    ProcessHandle.of(Long.parseLong(System.getenv("VICTIM"))).orElseThrow().destroyForcibly();
                }
                Cache.ValueWrapper present = cache.putIfAbsent(at, node);
                Suite.expect(cache.get(at, Integer.class), present == null ? node : present.get());
            }
        } catch (DataAccessException error) {
            if (node != VICTIM) {
                throw error;
            }
        }
    }

    public static void main(String[] arguments) throws Exception {
        Suite.run(arguments, RedisCacheManager.class, null, List.of(Map.entry("cache", () -> {
            IntStream.rangeClosed(0, VICTIM)
                    .mapToObj(node -> CompletableFuture.runAsync(() -> compete(node), work -> new Thread(work).start()))
                    .toList()
                    .forEach(CompletableFuture::join);
            Suite.expect(cache(1).invalidate(), true);
            Suite.expect(cache(2).putIfAbsent(0, "again"), null);
        })));
        System.exit(0);
    }
}
