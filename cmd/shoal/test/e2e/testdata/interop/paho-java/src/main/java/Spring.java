import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.integration.config.EnableIntegration;
import org.springframework.integration.dsl.IntegrationFlow;
import org.springframework.integration.endpoint.MessageProducerSupport;
import org.springframework.integration.mqtt.core.DefaultMqttPahoClientFactory;
import org.springframework.integration.mqtt.inbound.MqttPahoMessageDrivenChannelAdapter;
import org.springframework.integration.mqtt.inbound.Mqttv5PahoMessageDrivenChannelAdapter;
import org.springframework.integration.mqtt.outbound.AbstractMqttMessageHandler;
import org.springframework.integration.mqtt.outbound.MqttPahoMessageHandler;
import org.springframework.integration.mqtt.outbound.Mqttv5PahoMessageHandler;
import org.springframework.messaging.support.GenericMessage;

/** An inbound and an outbound adapter of Spring Integration, each with its own connection. The argument is 3 or 5. */
@EnableIntegration
public class Spring extends Device {
    public static void main(String[] args) throws InterruptedException {
        MessageProducerSupport in;
        AbstractMqttMessageHandler<?, ?> out;
        if (args[0].equals("5")) {
            in = new Mqttv5PahoMessageDrivenChannelAdapter(Paho5.options(), USER + "-in", FILTER);
            out = new Mqttv5PahoMessageHandler(Paho5.options(), USER + "-out");
        } else {
            var factory = new DefaultMqttPahoClientFactory();
            factory.setConnectionOptions(Paho3.options());
            in = new MqttPahoMessageDrivenChannelAdapter(USER + "-in", factory, FILTER);
            out = new MqttPahoMessageHandler(USER + "-out", factory);
        }
        out.setDefaultTopic(TOPIC);
        out.setDefaultQos(1);

        var context = new AnnotationConfigApplicationContext();
        context.register(Spring.class);
        context.registerBean("in", IntegrationFlow.class, () -> IntegrationFlow.from(in).handle(m -> say("message", m.getPayload())).get());
        context.registerBean("out", IntegrationFlow.class, () -> IntegrationFlow.from("readings").handle(out).get());
        context.refresh();
        publishForEver(payload -> {
            out.handleMessage(new GenericMessage<>(payload)); // it waits for PUBACK
            say("acked", payload);
        });
    }
}
