import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.TimeUnit;
import org.redisson.Redisson;
import org.redisson.api.RLock;
import org.redisson.config.Config;
import org.springframework.data.annotation.Id;
import org.springframework.data.redis.cache.RedisCacheManager;
import org.springframework.data.redis.connection.lettuce.LettuceConnectionFactory;
import org.springframework.data.redis.core.RedisHash;
import org.springframework.data.redis.core.RedisKeyValueAdapter;
import org.springframework.data.redis.core.RedisKeyValueTemplate;
import org.springframework.data.redis.core.RedisTemplate;
import org.springframework.data.redis.core.mapping.RedisMappingContext;
import org.springframework.data.redis.repository.support.RedisRepositoryFactory;
import org.springframework.data.repository.CrudRepository;
import org.springframework.session.Session;
import org.springframework.session.SessionRepository;
import org.springframework.session.data.redis.RedisSessionRepository;

/** A test for each Java library. The argument names the one to run. See ../../libraries.rs. */
public final class Cases {
    static final String URL = System.getenv("URL");
    static final String OTHER_URL = System.getenv("OTHER_URL");

    @RedisHash("people")
    public record Person(@Id String id, String name) {}

    public interface People extends CrudRepository<Person, String> {}

    static void expect(Object found, Object wanted) {
        if (!Objects.equals(found, wanted)) {
            throw new AssertionError("wrong result: " + found + " instead of " + wanted);
        }
    }

    static LettuceConnectionFactory connections(String url) {
        var factory = new LettuceConnectionFactory(LettuceConnectionFactory.createRedisConfiguration(url));
        factory.afterPropertiesSet();
        return factory;
    }

    static RedisTemplate<String, Object> template(String url) {
        var template = new RedisTemplate<String, Object>();
        template.setConnectionFactory(connections(url));
        template.afterPropertiesSet();
        return template;
    }

    static People people(String url) {
        var operations = new RedisKeyValueTemplate(new RedisKeyValueAdapter(template(url)), new RedisMappingContext());
        return new RedisRepositoryFactory(operations).getRepository(People.class);
    }

    static RLock lock(String url) {
        var config = new Config();
        config.useSingleServer().setAddress(url);
        return Redisson.create(config).getLock("report");
    }

    static void checkLock(RLock mine, RLock other) {
        mine.lock();
        expect(other.tryLock(), false);
        var waiting = other.tryLockAsync(60, TimeUnit.SECONDS).toCompletableFuture();
        mine.unlock();
        expect(waiting.join(), true);
        expect(mine.tryLock(), false);
    }

    static void checkCache() {
        var mine = RedisCacheManager.create(connections(URL)).getCache("app");
        var other = RedisCacheManager.create(connections(OTHER_URL)).getCache("app");
        expect(mine.get("a", () -> 1), 1);
        expect(other.putIfAbsent("a", 2).get(), 1);
        mine.evictIfPresent("a");
        expect(other.get("a", () -> 3), 3);
        expect(mine.invalidate(), true);
        expect(other.get("a"), null);
    }

    static void checkObjects(People mine, People other) {
        mine.save(new Person("1", "Ada"));
        mine.save(new Person("2", "Grace"));
        mine.save(new Person("1", "Ada Lovelace"));
        expect(other.findById("1"), Optional.of(new Person("1", "Ada Lovelace")));
        expect(other.count(), 2L);
        mine.deleteById("1");
        expect(other.existsById("1"), false);
        expect(other.findAll().iterator().next().name(), "Grace");
    }

    static <S extends Session> void checkSessions(SessionRepository<S> mine, SessionRepository<S> other) {
        S session = mine.createSession();
        session.setAttribute("user", "ada");
        mine.save(session);
        String before = session.getId();
        String after = session.changeSessionId();
        mine.save(session);
        expect(other.findById(before), null);
        expect(other.findById(after).getAttribute("user"), "ada");
        mine.deleteById(after);
        expect(other.findById(after), null);
    }

    public static void main(String[] arguments) {
        // The threads of the clients would keep the process alive.
        Thread.currentThread().setUncaughtExceptionHandler((thread, error) -> {
            error.printStackTrace();
            System.exit(1);
        });
        switch (arguments[0]) {
            case "redisson_rlock" -> checkLock(lock(URL), lock(OTHER_URL));
            case "spring_data_rediscache" -> checkCache();
            case "spring_data_redishash" -> checkObjects(people(URL), people(OTHER_URL));
            case "spring_session" -> checkSessions(
                    new RedisSessionRepository(template(URL)), new RedisSessionRepository(template(OTHER_URL)));
            default -> throw new IllegalArgumentException(arguments[0]);
        }
        System.out.println("ok");
        System.exit(0);
    }
}
