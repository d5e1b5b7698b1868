import static java.nio.charset.StandardCharsets.UTF_8;

import com.hivemq.client.mqtt.MqttClient;
import com.hivemq.client.mqtt.MqttClientBuilder;
import com.hivemq.client.mqtt.datatypes.MqttQos;
import com.hivemq.client.mqtt.mqtt3.Mqtt3AsyncClient;
import com.hivemq.client.mqtt.mqtt5.Mqtt5AsyncClient;
import com.hivemq.client.mqtt.mqtt5.message.publish.Mqtt5Publish;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.net.URI;
import java.util.Arrays;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Semaphore;
import java.util.stream.Collectors;

/** HiveMQ's client reconnects, and repeats what was not acknowledged, by itself. */
public class Main {
    static final PrintStream OUT = new PrintStream(System.out, true, UTF_8);
    static final String[] FILTERS = System.getenv().getOrDefault("FILTERS", "").split(" ");

    /** Hides that the client has one API for each version of MQTT. */
    interface Publisher {
        CompletableFuture<?> publish(String topic, MqttQos qos, boolean retain, String payload, String correlation, String unit);
    }

    public static void main(String[] args) throws IOException {
        URI broker = URI.create(System.getenv("BROKER"));
        Semaphore connections = new Semaphore(0);
        MqttClientBuilder builder = MqttClient.builder().identifier(System.getenv("CLIENT"))
                .serverHost(broker.getHost()).serverPort(broker.getPort()).automaticReconnectWithDefaultConfig()
                .addConnectedListener(context -> connections.release())
                .addDisconnectedListener(context -> say("disconnected", context.getCause()));
        if (broker.getScheme().equals("ws")) {
            builder = builder.webSocketWithDefaultConfig();
        }
        Publisher publisher = System.getenv("VERSION").equals("5") ? connect5(builder) : connect3(builder);
        // publish may block, so the listener must not call it.
        new Thread(() -> {
            while (true) {
                connections.acquireUninterruptibly();
                publisher.publish("status", MqttQos.AT_LEAST_ONCE, true, "online", "", "");
            }
        }).start();

        BufferedReader input = new BufferedReader(new InputStreamReader(System.in, UTF_8));
        for (String line; (line = input.readLine()) != null; ) {
            String[] w = line.split("\t", -1);
            publisher.publish(w[0], MqttQos.fromCode(Integer.parseInt(w[1])), false, w[2], w[3], w[4])
                    .whenComplete((result, error) -> say(error == null ? "acked" : "failed", w[0], w[2], error));
        }
        System.exit(0);
    }

    // The Will is given to the builder: one that is given to connectWith is left out of each reconnect.
    static Publisher connect3(MqttClientBuilder builder) {
        Mqtt3AsyncClient client = builder.useMqttVersion3()
                .willPublish().topic("status").payload("offline".getBytes(UTF_8)).qos(MqttQos.AT_LEAST_ONCE).retain(true).applyWillPublish()
                .buildAsync();
        for (String filter : FILTERS) {
            client.subscribeWith().topicFilter(filter).qos(MqttQos.EXACTLY_ONCE).callback(m -> say("message", filter, m.getTopic(),
                    m.getQos().getCode(), m.isRetain() ? 1 : 0, new String(m.getPayloadAsBytes(), UTF_8), "", "", "", "")).send();
        }
        client.connectWith().cleanSession(false).send();
        return (topic, qos, retain, payload, correlation, unit) ->
                client.publishWith().topic(topic).qos(qos).retain(retain).payload(payload.getBytes(UTF_8)).send();
    }

    static Publisher connect5(MqttClientBuilder builder) {
        Mqtt5AsyncClient client = builder.useMqttVersion5()
                .willPublish().topic("status").payload("offline".getBytes(UTF_8)).qos(MqttQos.AT_LEAST_ONCE).retain(true).applyWillPublish()
                .buildAsync();
        for (String filter : FILTERS) {
            client.subscribeWith().topicFilter(filter).qos(MqttQos.EXACTLY_ONCE).callback(m -> sayMessage(filter, m)).send();
        }
        client.connectWith().cleanStart(false).sessionExpiryInterval(3600).send();
        return (topic, qos, retain, payload, correlation, unit) -> {
            var message = Mqtt5Publish.builder().topic(topic).qos(qos).retain(retain).payload(payload.getBytes(UTF_8));
            if (!correlation.isEmpty()) {
                message = message.correlationData(correlation.getBytes(UTF_8)).userProperties().add("unit", unit).applyUserProperties();
            }
            return client.publish(message.build()).thenAccept(result -> result.getError().ifPresent(error -> {
                throw new IllegalStateException(error);
            }));
        };
    }

    static void sayMessage(String filter, Mqtt5Publish m) {
        say("message", filter, m.getTopic(), m.getQos().getCode(), m.isRetain() ? 1 : 0, new String(m.getPayloadAsBytes(), UTF_8),
                m.getResponseTopic().orElse(null), m.getCorrelationData().map(UTF_8::decode).orElse(null), m.getContentType().orElse(null),
                m.getUserProperties().asList().stream().filter(p -> p.getName().toString().equals("unit"))
                        .map(p -> p.getValue()).findFirst().orElse(null));
    }

    static void say(Object... words) {
        OUT.println(Arrays.stream(words).map(word -> word == null ? "" : word.toString()).collect(Collectors.joining("\t")));
    }
}
