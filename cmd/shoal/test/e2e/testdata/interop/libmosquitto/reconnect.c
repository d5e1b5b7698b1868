// libmosquitto's loop reconnects. The program subscribes after each CONNACK.
#include <mosquitto.h>
#include <mqtt_protocol.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/time.h>
#include <unistd.h>

// sent has the payloads by Packet Identifier. on_publish may come before mosquitto_publish has returned.
static char sent[1 << 16][16];
static pthread_mutex_t sent_lock = PTHREAD_MUTEX_INITIALIZER;

static void on_connect(struct mosquitto *m, void *data, int code) {
	printf("connected\t%d\n", code);
	if (code == 0) mosquitto_subscribe(m, NULL, "commands/all", 1);
}

static void on_disconnect(struct mosquitto *m, void *data, int code) { printf("disconnected\t%s\n", mosquitto_strerror(code)); }

static void on_message(struct mosquitto *m, void *data, const struct mosquitto_message *message) {
	printf("message\t%s\n", (char *)message->payload);
}

static void on_publish(struct mosquitto *m, void *data, int id, int code, const mosquitto_property *properties) {
	pthread_mutex_lock(&sent_lock);
	printf("%s\t%s\n", code < 0x80 ? "acked" : "failed", sent[id]);
	pthread_mutex_unlock(&sent_lock);
}

// keep_connected replaces mosquitto_loop_start, whose thread ends for good after the server's DISCONNECT, or if a
// connection breaks without the closing message of TLS.
static void *keep_connected(void *m) {
	for (;;) {
		printf("gave up\t%s\n", mosquitto_strerror(mosquitto_loop_forever(m, -1, 1)));
		do sleep(1);
		while (mosquitto_reconnect(m));
	}
}

int main(void) {
	char host[64], topic[128], *user = getenv("MQTT_USER");
	int port, persistent = *getenv("PERSISTENT");
	if (sscanf(getenv("BROKER"), "mqtts://%63[^:]:%d", host, &port) != 2) return 2;
	snprintf(topic, sizeof topic, "devices/%s/time", user);
	setlinebuf(stdout);

	mosquitto_lib_init();
	struct mosquitto *m = mosquitto_new(persistent ? user : NULL, !persistent, NULL);
	mosquitto_property *session = NULL;
	if (persistent) {
		mosquitto_int_option(m, MOSQ_OPT_PROTOCOL_VERSION, MQTT_PROTOCOL_V5);
		mosquitto_property_add_int32(&session, MQTT_PROP_SESSION_EXPIRY_INTERVAL, 3600);
	}
	mosquitto_username_pw_set(m, user, getenv("MQTT_PASSWORD"));
	mosquitto_tls_set(m, getenv("SSL_CERT_FILE"), NULL, NULL, NULL, NULL);
	mosquitto_connect_callback_set(m, on_connect);
	mosquitto_disconnect_callback_set(m, on_disconnect);
	mosquitto_message_callback_set(m, on_message);
	mosquitto_publish_v5_callback_set(m, on_publish);
	mosquitto_threaded_set(m, true);
	pthread_t thread;
	if (mosquitto_connect_bind_v5(m, host, port, 60, NULL, session) || pthread_create(&thread, NULL, keep_connected, m)) return 1;

	for (;; usleep(100000)) {
		struct timeval now;
		gettimeofday(&now, NULL);
		char payload[16];
		int id, size = snprintf(payload, sizeof payload, "%ld", now.tv_sec * 1000 + now.tv_usec / 1000);
		pthread_mutex_lock(&sent_lock);
		mosquitto_publish(m, &id, topic, size, payload, 1, false); // it keeps the message if there is no connection
		strcpy(sent[id], payload);
		pthread_mutex_unlock(&sent_lock);
	}
}
