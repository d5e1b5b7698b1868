import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardOpenOption;
import java.security.GeneralSecurityException;
import java.security.KeyStore;
import java.security.cert.CertificateFactory;
import javax.net.SocketFactory;
import javax.net.ssl.SSLContext;
import javax.net.ssl.TrustManagerFactory;
import org.eclipse.paho.mqttv5.client.IMqttToken;
import org.eclipse.paho.mqttv5.client.MqttAsyncClient;
import org.eclipse.paho.mqttv5.client.MqttCallback;
import org.eclipse.paho.mqttv5.client.MqttConnectionOptions;
import org.eclipse.paho.mqttv5.client.MqttDisconnectResponse;
import org.eclipse.paho.mqttv5.client.persist.MemoryPersistence;
import org.eclipse.paho.mqttv5.common.MqttException;
import org.eclipse.paho.mqttv5.common.MqttMessage;
import org.eclipse.paho.mqttv5.common.packet.MqttProperties;

/**
 * Appends each reading to readings.txt. The library is org.eclipse.paho:org.eclipse.paho.mqttv5.client:1.2.5.
 *
 * <pre>java -cp org.eclipse.paho.mqttv5.client-1.2.5.jar Store.java tcp://127.0.0.1:1883</pre>
 *
 * The variables MQTT_USER, MQTT_PASSWORD and MQTT_CA give it a login, and the file with the CA for TLS.
 */
public class Store implements MqttCallback {
    private final MqttAsyncClient client;

    public static void main(String[] args) throws Exception {
        new Store(args);
    }

    private Store(String[] nodes) throws MqttException, IOException, GeneralSecurityException {
        MqttConnectionOptions options = new MqttConnectionOptions();
        options.setServerURIs(nodes); // the next one is tried when a node dies
        options.setCleanStart(false); // continue the session of the last run
        options.setSessionExpiryInterval(7L * 24 * 3600); // seconds for which messages wait while this program is away
        options.setAutomaticReconnect(true);
        if (System.getenv("MQTT_USER") != null) {
            options.setUserName(System.getenv("MQTT_USER"));
            options.setPassword(System.getenv("MQTT_PASSWORD").getBytes(StandardCharsets.UTF_8));
        }
        if (System.getenv("MQTT_CA") != null) {
            options.setSocketFactory(trusting(System.getenv("MQTT_CA"))); // for ssl://
        }

        client = new MqttAsyncClient(nodes[0], "store-java", new MemoryPersistence());
        client.setCallback(this);
        // Without this, the library acknowledges a message even if messageArrived throws an exception.
        client.setManualAcks(true);
        client.connect(options).waitForCompletion();
    }

    /** Returns sockets that trust the CA in a PEM file. */
    private static SocketFactory trusting(String file) throws IOException, GeneralSecurityException {
        KeyStore roots = KeyStore.getInstance(KeyStore.getDefaultType());
        roots.load(null, null);
        try (var in = Files.newInputStream(Path.of(file))) {
            roots.setCertificateEntry("ca", CertificateFactory.getInstance("X.509").generateCertificate(in));
        }
        TrustManagerFactory trust = TrustManagerFactory.getInstance(TrustManagerFactory.getDefaultAlgorithm());
        trust.init(roots);
        SSLContext context = SSLContext.getInstance("TLS");
        context.init(null, trust.getTrustManagers(), null);
        return context.getSocketFactory();
    }

    @Override
    public void connectComplete(boolean reconnect, String node) {
        System.out.println("connected to " + node);
        try {
            client.subscribe("devices/#", 1);
        } catch (MqttException e) {
            System.err.println(e);
        }
    }

    @Override
    public void messageArrived(String topic, MqttMessage message) {
        try {
            Files.writeString(Path.of("readings.txt"), topic + " " + message + "\n",
                    StandardOpenOption.CREATE, StandardOpenOption.APPEND);
            client.messageArrivedComplete(message.getId(), message.getQos());
        } catch (IOException | MqttException e) {
            System.err.println(e);
            System.exit(1); // without an acknowledgement: the broker sends the message again to the next run
        }
    }

    @Override
    public void disconnected(MqttDisconnectResponse response) {
        System.out.println("disconnected: " + response);
    }

    @Override
    public void mqttErrorOccurred(MqttException e) {
        System.err.println(e);
    }

    @Override
    public void deliveryComplete(IMqttToken token) {}

    @Override
    public void authPacketArrived(int reasonCode, MqttProperties properties) {}
}
