#include <wolfssl/options.h> // it configures the next one

#include <wolfssl/ssl.h>

#include "device.h"

static WOLFSSL *ssl;

static int result(int n) { return n > 0 ? n : -abs(wolfSSL_get_error(ssl, n)); }

int tls_open(int fd, const struct options *o) {
	wolfSSL_Init();
	WOLFSSL_CTX *config = wolfSSL_CTX_new(o->only_rsa ? wolfTLSv1_2_client_method() : wolfSSLv23_client_method());
	if (wolfSSL_CTX_load_verify_locations_ex(config, o->ca, NULL, WOLFSSL_LOAD_FLAG_DATE_ERR_OKAY) != WOLFSSL_SUCCESS) return -1;
	wolfSSL_CTX_set_verify(config, WOLFSSL_VERIFY_PEER, NULL);
	if (o->cert && (wolfSSL_CTX_use_certificate_chain_file(config, o->cert) != WOLFSSL_SUCCESS ||
	                wolfSSL_CTX_use_PrivateKey_file(config, o->key, WOLFSSL_FILETYPE_PEM) != WOLFSSL_SUCCESS))
		return -1;
	if (o->fragment) wolfSSL_CTX_UseMaxFragment(config, __builtin_ctz(o->fragment) - 8);
	if (o->only_rsa) wolfSSL_CTX_set_cipher_list(config, "ECDHE-RSA-AES128-GCM-SHA256");
	ssl = wolfSSL_new(config);
	wolfSSL_check_domain_name(ssl, o->host);
	wolfSSL_set_fd(ssl, fd);
	return result(wolfSSL_connect(ssl));
}

int tls_read(unsigned char *b, size_t n) { return result(wolfSSL_read(ssl, b, n)); }

int tls_write(const unsigned char *b, size_t n) { return result(wolfSSL_write(ssl, b, n)); }
