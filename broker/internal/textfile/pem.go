package textfile

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/asn1"
	"encoding/pem"
	"errors"
	"fmt"
)

// maxPEMBytes is enough for the largest CRLs of public authorities.
const maxPEMBytes = 256 << 20

// ReadPEM returns a file with certificates, keys or CRLs, as DecodePEM does. Its errors name the file.
func ReadPEM(path string) ([]byte, error) {
	data, err := ReadBytes(path, maxPEMBytes)
	if err != nil {
		return nil, err
	}
	if data, err = DecodePEM(data); err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return data, nil
}

// ReadKeyPair is tls.LoadX509KeyPair with ReadPEM. Its errors name the files.
func ReadKeyPair(certFile, keyFile string) (tls.Certificate, error) {
	cert, certErr := ReadPEM(certFile)
	key, keyErr := ReadPEM(keyFile)
	if err := errors.Join(certErr, keyErr); err != nil {
		return tls.Certificate{}, err
	}
	pair, err := tls.X509KeyPair(cert, key)
	switch {
	case err == nil:
		return pair, nil
	case bytes.Contains(key, []byte("ENCRYPTED")):
		return pair, fmt.Errorf("%s: the key is encrypted; remove its password with openssl pkey", keyFile)
	}
	return pair, fmt.Errorf("certificate %s and key %s: %w", certFile, keyFile, err)
}

// DecodePEM is Decode for files with certificates, keys or CRLs. It also converts DER to PEM, and
// mends blocks that are indented, or that follow each other without an end of line. Whether the
// result has the blocks that the caller needs is not checked.
func DecodePEM(data []byte) ([]byte, error) {
	var der asn1.RawValue
	if _, err := asn1.Unmarshal(data, &der); err == nil && der.Tag == asn1.TagSequence && !bytes.Contains(data, []byte("-----BEGIN ")) {
		if blocks := fromDER(data, der.Bytes); blocks != nil {
			return blocks, nil
		}
		if bytes.HasPrefix(der.Bytes, []byte{asn1.TagInteger, 1, 3}) {
			return nil, errors.New("is PKCS #12 (.pfx, .p12): convert it to PEM with openssl pkcs12 -nodes")
		}
	}
	text, err := Decode(data)
	if err != nil {
		hasWideBlock := bytes.Contains(data, []byte("-\x00-\x00-\x00-\x00-"))
		if block, _ := pem.Decode(data); block == nil || hasWideBlock {
			return nil, err
		}
		text = data // PEM allows anything around its blocks
	}
	var out []byte
	for line := range bytes.Lines(text) {
		line = bytes.TrimSpace(line)
		line = bytes.ReplaceAll(line, []byte("----------BEGIN "), []byte("-----\n-----BEGIN "))
		out = append(append(out, line...), '\n')
	}
	return out, nil
}

// fromDER returns certificates, a key or a CRL as PEM, or nil. content is what the first sequence
// of der contains.
func fromDER(der, content []byte) (blocks []byte) {
	if certs, err := x509.ParseCertificates(der); err == nil {
		for _, c := range certs {
			blocks = append(blocks, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Raw})...)
		}
		return blocks
	}
	for _, kind := range []struct {
		name string
		is   bool
	}{
		{"PRIVATE KEY", parses(x509.ParsePKCS8PrivateKey(der))},
		{"RSA PRIVATE KEY", parses(x509.ParsePKCS1PrivateKey(der))},
		{"EC PRIVATE KEY", parses(x509.ParseECPrivateKey(der))},
		{"PUBLIC KEY", parses(x509.ParsePKIXPublicKey(der))},
		{"X509 CRL", isCRL(content)},
	} {
		if kind.is {
			return pem.EncodeToMemory(&pem.Block{Type: kind.name, Bytes: der})
		}
	}
	return nil
}

func parses[T any](_ T, err error) bool { return err == nil }

// isCRL looks at the first fields only, because x509.ParseRevocationList refuses version 1.
func isCRL(content []byte) bool {
	var list struct {
		Version           int `asn1:"optional"`
		Algorithm, Issuer asn1.RawValue
		ThisUpdate        asn1.RawValue
	}
	_, err := asn1.Unmarshal(content, &list)
	return err == nil && (list.ThisUpdate.Tag == asn1.TagUTCTime || list.ThisUpdate.Tag == asn1.TagGeneralizedTime)
}
