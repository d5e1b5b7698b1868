// What each TLS library implements for main.c.
#include <stddef.h>
#include <time.h>

struct options {
	const char *host; // the name or address that the certificate must have
	const char *ca;   // the path of a PEM file
	int fragment;     // the largest record that it asks for: 512 to 4096, or 0
	int only_rsa;     // it offers only ECDHE-RSA-AES128-GCM-SHA256
	const char *cert, *key; // PEM files of a client certificate, or NULL; not for BearSSL
};

// tls_open shakes hands on a socket. It and the others return a negative number if they fail.
int tls_open(int fd, const struct options *o);
int tls_read(unsigned char *b, size_t n);
int tls_write(const unsigned char *b, size_t n);
