package trust

import (
	"cmp"
	"crypto/rand"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"
)

// The files of the CA that signs users' certificates. It is not the cluster's CA, so neither nodes nor devices accept
// what it signs as a node's, and it can stay when the cluster gets another CA.
const (
	UsersCAFile    = "users-ca.crt"
	usersCAKeyFile = "users-ca.key"
)

// UsersCA signs the certificates with which users log in.
type UsersCA struct {
	*authority
	// IsNew says that OpenUsersCA has created it.
	IsNew bool
}

// OpenUsersCA reads the CA in a directory. If there is none, it makes one with this type of key, by default ECDSA.
func OpenUsersCA(dir string, keyType x509.PublicKeyAlgorithm) (*UsersCA, error) {
	certPath, keyPath := filepath.Join(dir, UsersCAFile), filepath.Join(dir, usersCAKeyFile)
	cert, certErr := os.ReadFile(certPath)
	key, keyErr := os.ReadFile(keyPath)
	isNew, err := errors.Is(certErr, fs.ErrNotExist) && errors.Is(keyErr, fs.ErrNotExist), errors.Join(certErr, keyErr)
	if isNew {
		if cert, key, err = newUsersCA(cmp.Or(keyType, x509.ECDSA)); err == nil {
			err = errors.Join(writePEM(keyPath, key), writePEM(certPath, cert))
		}
	}
	if err != nil {
		return nil, fmt.Errorf("the CA of users needs %s and %s: %w", UsersCAFile, usersCAKeyFile, err)
	}
	a, err := parseAuthority(cert, key)
	switch {
	case err != nil:
		return nil, fmt.Errorf("%s and %s: want a certificate and its key in PEM and PKCS #8: %w", certPath, keyPath, err)
	case time.Now().After(a.cert.NotAfter):
		return nil, fmt.Errorf("%s expired on %s: move it and %s away to get another CA", certPath, a.cert.NotAfter.Format(time.DateOnly), usersCAKeyFile)
	}
	return &UsersCA{a, isNew}, nil
}

func newUsersCA(keyType x509.PublicKeyAlgorithm) (cert, private []byte, err error) {
	key, err := newKey(keyType)
	if err != nil {
		return nil, nil, err
	}
	template := newTemplate("Shoal users "+rand.Text()[:8], authorityValidity)
	template.IsCA, template.BasicConstraintsValid, template.KeyUsage = true, true, x509.KeyUsageCertSign|x509.KeyUsageCRLSign
	return (&authority{cert: template, key: key}).sign(template, key)
}

// End returns when the CA and all its certificates expire.
func (a *UsersCA) End() time.Time { return a.cert.NotAfter }

// Issue returns a certificate with a user's name as Common Name, and its key, in PEM. It is valid only for a client.
func (a *UsersCA) Issue(user string) (cert, private []byte, err error) {
	key, err := newKey(a.cert.PublicKeyAlgorithm)
	if err != nil {
		return nil, nil, err
	}
	template := newTemplate(user, 0)
	template.NotAfter, template.KeyUsage, template.ExtKeyUsage = a.End(), x509.KeyUsageDigitalSignature, []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}
	return a.sign(template, key)
}
