# shellcheck shell=bash

#: start
mv /usr/local/bin/shoal shoal-v1.2.3-linux-amd64
sha256sum shoal-v* >SHA256SUMS

#: after /usr/local/bin/shoal
shoal version
