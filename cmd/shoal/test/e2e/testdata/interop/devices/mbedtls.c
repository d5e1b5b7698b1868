#include <mbedtls/ctr_drbg.h>
#include <mbedtls/entropy.h>
#include <mbedtls/net_sockets.h>
#include <mbedtls/ssl.h>

#include "device.h"

static mbedtls_ssl_context ssl;

// Debian's library has a buffer of 16 KiB whatever it asks for, and a device's has MBEDTLS_SSL_IN_CONTENT_LEN. So
// receive refuses what would not fit. The library reads a record's body with one call.
static size_t max_record = -1;

static int receive(void *net, unsigned char *b, size_t n) {
	return n > max_record ? MBEDTLS_ERR_SSL_INVALID_RECORD : mbedtls_net_recv(net, b, n);
}

int tls_open(int fd, const struct options *o) {
	static const int rsa[] = {MBEDTLS_TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256, 0};
	static mbedtls_entropy_context entropy;
	static mbedtls_ctr_drbg_context random;
	static mbedtls_x509_crt ca, cert;
	static mbedtls_pk_context key;
	static mbedtls_ssl_config config;
	static mbedtls_net_context net;
	mbedtls_entropy_init(&entropy);
	mbedtls_ctr_drbg_init(&random);
	mbedtls_x509_crt_init(&ca);
	mbedtls_ssl_config_init(&config);
	mbedtls_ssl_init(&ssl);
	if (mbedtls_ctr_drbg_seed(&random, mbedtls_entropy_func, &entropy, NULL, 0) || mbedtls_x509_crt_parse_file(&ca, o->ca) ||
	    mbedtls_ssl_config_defaults(&config, MBEDTLS_SSL_IS_CLIENT, MBEDTLS_SSL_TRANSPORT_STREAM, MBEDTLS_SSL_PRESET_DEFAULT))
		return -1;
	mbedtls_ssl_conf_rng(&config, mbedtls_ctr_drbg_random, &random);
	mbedtls_ssl_conf_ca_chain(&config, &ca, NULL);
	if (o->cert && (mbedtls_x509_crt_parse_file(&cert, o->cert) || mbedtls_pk_parse_keyfile(&key, o->key, NULL) ||
	                mbedtls_ssl_conf_own_cert(&config, &cert, &key)))
		return -1;
	if (o->fragment) mbedtls_ssl_conf_max_frag_len(&config, __builtin_ctz(o->fragment) - 8);
	if (o->only_rsa) mbedtls_ssl_conf_ciphersuites(&config, rsa);
	if (mbedtls_ssl_setup(&ssl, &config) || mbedtls_ssl_set_hostname(&ssl, o->host)) return -1;
	const int nonce_and_tag = 24;
	if (o->fragment && !o->only_rsa) max_record = o->fragment + nonce_and_tag; // an RSA certificate needs a larger buffer
	net.fd = fd;
	mbedtls_ssl_set_bio(&ssl, &net, mbedtls_net_send, receive, NULL);
	return mbedtls_ssl_handshake(&ssl);
}

int tls_read(unsigned char *b, size_t n) { return mbedtls_ssl_read(&ssl, b, n); }

int tls_write(const unsigned char *b, size_t n) { return mbedtls_ssl_write(&ssl, b, n); }
