import org.eclipse.paho.client.mqttv3.*;

/** Paho for MQTT 3 reconnects by itself. The program subscribes after each CONNACK. */
public class Paho3 extends Device {
    static MqttConnectOptions options() {
        MqttConnectOptions options = new MqttConnectOptions();
        options.setServerURIs(new String[] {BROKER});
        options.setUserName(USER);
        options.setPassword(PASSWORD.toCharArray());
        options.setAutomaticReconnect(true);
        options.setCleanSession(!PERSISTENT);
        return options;
    }

    public static void main(String[] args) throws Exception {
        MqttAsyncClient client = new MqttAsyncClient(BROKER, USER);
        client.setCallback(new MqttCallbackExtended() {
            public void connectComplete(boolean again, String uri) {
                say("connected", uri);
                try {
                    client.subscribe(FILTER, 1);
                } catch (MqttException e) {
                    say("error", e);
                }
            }

            public void connectionLost(Throwable cause) { say("disconnected", cause); }
            public void messageArrived(String topic, MqttMessage m) { say("message", m); }
            public void deliveryComplete(IMqttDeliveryToken token) {}
        });
        client.connect(options()).waitForCompletion();
        IMqttActionListener report = new IMqttActionListener() {
            public void onSuccess(IMqttToken token) { say("acked", token.getUserContext()); }
            public void onFailure(IMqttToken token, Throwable e) { say("failed", token.getUserContext() + "\t" + e); }
        };
        publishForEver(payload -> client.publish(TOPIC, payload.getBytes(), 1, false, payload, report));
    }
}
