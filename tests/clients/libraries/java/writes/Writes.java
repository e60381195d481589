import io.lettuce.core.ClientOptions;
import io.lettuce.core.RedisClient;
import io.lettuce.core.RedisURI;
import io.lettuce.core.SslOptions;
import io.lettuce.core.TimeoutOptions;
import io.lettuce.core.codec.StringCodec;
import io.lettuce.core.masterreplica.MasterReplica;
import java.io.FileInputStream;
import java.net.URI;
import java.security.KeyStore;
import java.security.cert.CertificateFactory;
import java.time.Duration;
import java.util.Scanner;
import java.util.function.Consumer;
import javax.net.ssl.TrustManagerFactory;
import org.redisson.Redisson;
import org.redisson.config.Config;

/** Writes with Lettuce or Redisson through sentinels, for benches/cluster/applications.py, which describes the input and the output. */
public final class Writes {
    static final URI URL = URI.create(System.getenv("URL"));
    static final int DATABASE = Integer.parseInt(URL.getPath().substring(1));
    static final String[] SENTINELS = System.getenv("SENTINELS").split(",");
    static final boolean IS_SECURED = URL.getUserInfo() != null;
    static final String[] LOGIN = IS_SECURED ? URL.getUserInfo().split(":") : null;

    static TrustManagerFactory authority() throws Exception {
        var store = KeyStore.getInstance(KeyStore.getDefaultType());
        store.load(null);
        try (var file = new FileInputStream(System.getenv("CA"))) {
            store.setCertificateEntry("ca", CertificateFactory.getInstance("X.509").generateCertificate(file));
        }
        var factory = TrustManagerFactory.getInstance(TrustManagerFactory.getDefaultAlgorithm());
        factory.init(store);
        return factory;
    }

    static Consumer<String> lettuce() throws Exception {
        var uri = RedisURI.builder().withSentinelMasterId(URL.getHost()).withDatabase(DATABASE).withTimeout(Duration.ofSeconds(3));
        var options = ClientOptions.builder().timeoutOptions(TimeoutOptions.enabled());
        for (String sentinel : SENTINELS) {
            uri.withSentinel(RedisURI.create((IS_SECURED ? "rediss://" + URL.getUserInfo() + "@" : "redis://") + sentinel));
        }
        if (IS_SECURED) {
            uri.withSsl(true).withAuthentication(LOGIN[0], LOGIN[1]);
            options.sslOptions(SslOptions.builder().trustManager(authority()).build());
        }
        var client = RedisClient.create();
        client.setOptions(options.build());
        // Unlike `client.connect`, this follows the events of the sentinels.
        var commands = MasterReplica.connect(client, StringCodec.UTF8, uri.build()).sync();
        return number -> commands.sadd("lettuce", number);
    }

    static Consumer<String> redisson() throws Exception {
        var config = new Config().setCodec(org.redisson.client.codec.StringCodec.INSTANCE);
        var servers = config.useSentinelServers().setMasterName(URL.getHost()).setDatabase(DATABASE);
        for (String sentinel : SENTINELS) {
            servers.addSentinelAddress(URL.getScheme() + "://" + sentinel);
        }
        if (IS_SECURED) {
            config.setUsername(LOGIN[0]).setPassword(LOGIN[1]).setSslTrustManagerFactory(authority());
            servers.setSentinelUsername(LOGIN[0]).setSentinelPassword(LOGIN[1]);
        }
        return Redisson.create(config).<String>getSet("redisson")::add;
    }

    public static void main(String[] arguments) throws Exception {
        // The threads of the clients would keep the process alive.
        Thread.currentThread().setUncaughtExceptionHandler((thread, error) -> {
            error.printStackTrace();
            System.exit(1);
        });
        var write = arguments[0].equals("lettuce") ? lettuce() : redisson();
        for (var lines = new Scanner(System.in); lines.hasNextLine(); ) {
            try {
                write.accept(lines.nextLine());
                System.out.println("ok");
            } catch (RuntimeException error) {
                System.err.println(error);
                System.out.println("failed");
            }
        }
        System.exit(0);
    }
}
