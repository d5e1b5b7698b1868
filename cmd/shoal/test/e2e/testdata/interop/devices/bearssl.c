#include <bearssl.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "device.h"

static br_ssl_client_context client;
static br_sslio_context io;
static int socket_fd;

struct bytes {
	unsigned char data[4096];
	size_t len;
};

static void append(void *to, const void *b, size_t n) {
	struct bytes *v = to;
	memcpy(v->data + v->len, b, n);
	v->len += n;
}

static int read_anchor(const char *path, br_x509_trust_anchor *anchor) {
	static struct bytes der, name;
	static br_x509_decoder_context x509;
	br_pem_decoder_context pem;
	FILE *f = fopen(path, "r");
	if (!f) return -1;
	br_pem_decoder_init(&pem);
	br_pem_decoder_setdest(&pem, append, &der);
	for (char c; fread(&c, 1, 1, f) == 1;) {
		while (br_pem_decoder_push(&pem, &c, 1) == 0) br_pem_decoder_event(&pem);
	}
	fclose(f);
	br_x509_decoder_init(&x509, append, &name);
	br_x509_decoder_push(&x509, der.data, der.len);
	br_x509_pkey *key = br_x509_decoder_get_pkey(&x509);
	if (!key) return -1;
	*anchor = (br_x509_trust_anchor){{name.data, name.len}, BR_X509_TA_CA, *key};
	return 0;
}

static int below_read(void *unused, unsigned char *b, size_t n) {
	ssize_t got = read(socket_fd, b, n);
	return got > 0 ? got : -1;
}

static int below_write(void *unused, const unsigned char *b, size_t n) { return write(socket_fd, b, n); }

static int result(int n) { return n < 0 ? -1000 - br_ssl_engine_last_error(&client.eng) : n; }

int tls_open(int fd, const struct options *o) {
	static br_x509_trust_anchor anchor;
	static br_x509_minimal_context x509;
	static unsigned char in[BR_SSL_BUFSIZE_INPUT], out[BR_SSL_BUFSIZE_OUTPUT];
	if (read_anchor(o->ca, &anchor) < 0) return -1;
	br_ssl_client_init_full(&client, &x509, &anchor, 1);
	// BearSSL asks for what fits into its buffers. These sizes are those of setBufferSizes on an ESP8266.
	size_t less = o->fragment ? 16384 - o->fragment : 0;
	br_ssl_engine_set_buffers_bidi(&client.eng, in, sizeof in - less, out, sizeof out - less);
	if (o->only_rsa) br_ssl_engine_set_suites(&client.eng, (uint16_t[]){BR_TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256}, 1);
	br_ssl_client_reset(&client, o->host, 0);
	socket_fd = fd;
	br_sslio_init(&io, &client.eng, below_read, NULL, below_write, NULL);
	return result(br_sslio_flush(&io));
}

int tls_read(unsigned char *b, size_t n) { return result(br_sslio_read(&io, b, n)); }

int tls_write(const unsigned char *b, size_t n) { return result(br_sslio_write_all(&io, b, n) < 0 ? -1 : br_sslio_flush(&io)); }
