# shellcheck shell=bash

#: start
hosts 10.0.0.{1,2,3}

#: after shoal cluster members
for n in 1 2 3; do printed "^10.0.0.$n "; done
