import static java.nio.charset.StandardCharsets.UTF_8;

import com.hivemq.client.mqtt.datatypes.MqttQos;
import com.hivemq.client.mqtt.mqtt5.Mqtt5AsyncClient;
import com.hivemq.client.mqtt.mqtt5.Mqtt5Client;
import java.net.URI;

/** HiveMQ's client reconnects and subscribes again by itself. */
public class Reconnect {
    public static void main(String[] args) throws InterruptedException {
        URI broker = URI.create(System.getenv("BROKER"));
        String user = System.getenv("MQTT_USER");
        boolean persistent = !System.getenv("PERSISTENT").isEmpty();
        var builder = Mqtt5Client.builder().serverHost(broker.getHost()).serverPort(broker.getPort()).sslWithDefaultConfig()
                .automaticReconnectWithDefaultConfig()
                .simpleAuth().username(user).password(System.getenv("MQTT_PASSWORD").getBytes(UTF_8)).applySimpleAuth()
                .addConnectedListener(context -> Main.say("connected"))
                .addDisconnectedListener(context -> Main.say("disconnected", context.getCause()));
        Mqtt5AsyncClient client = (persistent ? builder.identifier(user) : builder).buildAsync();
        client.subscribeWith().topicFilter("commands/all").qos(MqttQos.AT_LEAST_ONCE)
                .callback(m -> Main.say("message", new String(m.getPayloadAsBytes(), UTF_8))).send();
        if (persistent) {
            client.connectWith().cleanStart(false).sessionExpiryInterval(3600).send();
        } else {
            client.connect();
        }
        while (true) {
            String now = Long.toString(System.currentTimeMillis());
            client.publishWith().topic("devices/" + user + "/time").qos(MqttQos.AT_LEAST_ONCE).payload(now.getBytes(UTF_8)).send()
                    .whenComplete((result, error) -> Main.say(error == null && result.getError().isEmpty() ? "acked" : "failed", now));
            Thread.sleep(100);
        }
    }
}
