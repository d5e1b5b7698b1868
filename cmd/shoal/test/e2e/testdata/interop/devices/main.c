// A small device: device HOST PORT CA FRAGMENT SUITES CLOCK USER PASSWORD TOPIC COUNT [CERT KEY]
//
// It subscribes to TOPIC in a persistent session, and ends with 0 when COUNT messages have come. SUITES is "rsa" or
// "all". CLOCK is "1970" or "set".
#include <arpa/inet.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/time.h>

#include "device.h"

static int clock_is_unset;

// time replaces the C library's, also for the TLS library.
time_t time(time_t *out) {
	struct timeval now = {.tv_sec = 20};
	if (!clock_is_unset) gettimeofday(&now, NULL);
	if (out) *out = now.tv_sec;
	return now.tv_sec;
}

static unsigned char packet[1 << 16];
static size_t size;
static int messages;

static void check(int result, const char *what) {
	if (result >= 0) return;
	printf("%s failed with %d after %d messages\n", what, result, messages);
	exit(1);
}

static void put(const void *b, size_t n) {
	memcpy(packet + 2 + size, b, n);
	size += n;
}

static void put_string(const char *s) {
	put((unsigned char[]){0, strlen(s)}, 2);
	put(s, strlen(s));
}

// send_packet sends what was put, up to 127 bytes.
static void send_packet(int first) {
	packet[0] = first, packet[1] = size;
	check(tls_write(packet, 2 + size), "write");
	size = 0;
}

static void read_all(unsigned char *b, size_t n) {
	while (n > 0) {
		int got = tls_read(b, n);
		check(got == 0 ? -1 : got, "read");
		b += got, n -= got;
	}
}

// receive_packet returns the first byte, and leaves the body in packet.
static int receive_packet(void) {
	unsigned char first, digit = 0x80;
	size_t length = 0;
	read_all(&first, 1);
	for (int shift = 0; digit & 0x80; shift += 7) {
		read_all(&digit, 1);
		length |= (size_t)(digit & 0x7f) << shift;
	}
	check(length > sizeof packet ? -1 : 0, "length");
	read_all(packet, length);
	return first;
}

int main(int argc, char **argv) {
	if (argc != 11 && argc != 13) return 2;
	struct options o = {argv[1], argv[3], atoi(argv[4]), !strcmp(argv[5], "rsa")};
	if (argc == 13) o.cert = argv[11], o.key = argv[12];
	clock_is_unset = !strcmp(argv[6], "1970");
	struct sockaddr_in to = {AF_INET, htons(atoi(argv[2])), {inet_addr(o.host)}};
	int fd = socket(AF_INET, SOCK_STREAM, 0);
	check(connect(fd, (struct sockaddr *)&to, sizeof to), "connect");
	check(tls_open(fd, &o), "handshake");

	put_string("MQTT");
	put(o.cert ? "\x04\x00\x00\x3c" : "\x04\xc0\x00\x3c", 4);
	put_string(argv[7]);
	if (!o.cert) put_string(argv[7]), put_string(argv[8]);
	send_packet(0x10);
	check(receive_packet() == 0x20 ? -packet[1] : -1, "CONNECT");
	put("\x00\x01", 2);
	put_string(argv[9]);
	put("\x01", 1);
	send_packet(0x82);
	for (int subscribed = 0; !subscribed || messages < atoi(argv[10]);) {
		int first = receive_packet();
		subscribed |= first == 0x90;
		if ((first & 0xf6) == 0x32) {
			unsigned char *id = packet + 2 + packet[1];
			put((unsigned char[]){id[0], id[1]}, 2);
			send_packet(0x40);
			messages++;
		}
	}
	send_packet(0xe0);
	while (tls_read(packet, sizeof packet) > 0) {} // closing first could lose the last packets
	return 0;
}
