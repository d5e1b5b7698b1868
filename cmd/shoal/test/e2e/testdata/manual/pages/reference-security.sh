# shellcheck shell=bash

#: before --rotate add
cp shoal-cluster/ca.crt old.crt

#: after --rotate finish
says 'certificate' shoal cluster members --ca old.crt
