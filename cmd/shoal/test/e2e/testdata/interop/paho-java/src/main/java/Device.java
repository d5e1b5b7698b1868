/** What the programs share: their settings, and the loop that publishes. */
class Device {
    static final String BROKER = System.getenv("BROKER").replace("mqtts:", "ssl:");
    static final String USER = System.getenv("MQTT_USER"), PASSWORD = System.getenv("MQTT_PASSWORD");
    static final boolean PERSISTENT = !System.getenv("PERSISTENT").isEmpty();
    static final String TOPIC = "devices/" + USER + "/time", FILTER = "commands/all";

    interface Publisher {
        void publish(String payload) throws Exception;
    }

    static void publishForEver(Publisher publisher) throws InterruptedException {
        while (true) {
            String now = Long.toString(System.currentTimeMillis());
            try {
                publisher.publish(now);
            } catch (Exception e) {
                say("failed", now + "\t" + e + "\t" + e.getCause());
            }
            Thread.sleep(100);
        }
    }

    static void say(String kind, Object text) {
        System.out.println(kind + "\t" + (text instanceof byte[] bytes ? new String(bytes) : text));
    }
}
