import org.eclipse.paho.mqttv5.client.*;
import org.eclipse.paho.mqttv5.common.MqttException;
import org.eclipse.paho.mqttv5.common.MqttMessage;
import org.eclipse.paho.mqttv5.common.packet.MqttProperties;

/** Paho for MQTT 5 reconnects by itself. The program subscribes after each CONNACK. */
public class Paho5 extends Device {
    static MqttConnectionOptions options() {
        MqttConnectionOptions options = new MqttConnectionOptions();
        options.setServerURIs(new String[] {BROKER});
        options.setUserName(USER);
        options.setPassword(PASSWORD.getBytes());
        options.setAutomaticReconnect(true);
        if (PERSISTENT) {
            options.setCleanStart(false);
            options.setSessionExpiryInterval(3600L);
        }
        return options;
    }

    public static void main(String[] args) throws Exception {
        MqttAsyncClient client = new MqttAsyncClient(BROKER, USER);
        client.setCallback(new MqttCallback() {
            public void connectComplete(boolean again, String uri) {
                say("connected", uri);
                try {
                    client.subscribe(FILTER, 1);
                } catch (MqttException e) {
                    say("error", e);
                }
            }

            public void disconnected(MqttDisconnectResponse response) { say("disconnected", response); }
            public void mqttErrorOccurred(MqttException e) { say("error", e); }
            public void messageArrived(String topic, MqttMessage m) { say("message", m); }
            public void deliveryComplete(IMqttToken token) {}
            public void authPacketArrived(int code, MqttProperties properties) {}
        });
        client.connect(options()).waitForCompletion();
        MqttActionListener report = new MqttActionListener() {
            public void onSuccess(IMqttToken token) { say("acked", token.getUserContext()); }
            public void onFailure(IMqttToken token, Throwable e) { say("failed", token.getUserContext() + "\t" + e); }
        };
        publishForEver(payload -> client.publish(TOPIC, payload.getBytes(), 1, false, payload, report));
    }
}
