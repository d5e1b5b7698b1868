#!/bin/sh
# Makes the files of this folder with openssl. test.key is the key of two test devices, and guards nothing.
set -eu
out=$(cd "$(dirname "$0")" && pwd)
work=$(mktemp -d)
trap 'rm -r "$work"' EXIT
cd "$work"
cat >ca.cnf <<'END'
[ca]
default_ca = test
[test]
database = index
serial = serial
new_certs_dir = .
certificate = ca.pem
private_key = ca.key
default_md = sha256
default_days = 36500
default_crl_days = 36500
policy = any
[any]
commonName = supplied
[point]
issuingDistributionPoint = critical, @users
[users]
fullname = URI:https://ca.example.com/1.0/crl
onlyuser = TRUE
END
: >index
echo 01 >serial
for key in ca test; do openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out $key.key; done
openssl req -x509 -key ca.key -subj /CN=test-ca -out self.pem
cp self.pem ca.pem
openssl req -new -key ca.key -subj /CN=test-ca -addext basicConstraints=critical,CA:TRUE -out request
sed -i.old 's/^policy = any/&\ncopy_extensions = copy/' ca.cnf
ca() { openssl ca -config ca.cnf -batch -notext "$@"; }
ca -selfsign -startdate 20200101000000Z -in request -out self.pem
cp self.pem ca.pem
for device in good bad; do
	openssl req -new -key test.key -subj /CN=$device -out request
	ca -startdate 20200101000000Z -in request -out $device.pem
done
ca -gencrl -crl_lastupdate 20200101000000Z -crl_nextupdate 20200201000000Z -out earlier.crl
ca -revoke bad.pem
ca -gencrl -out v1.crl
ca -gencrl -crlexts point -out point.crl
cp ca.pem good.pem bad.pem test.key ./*.crl "$out"
