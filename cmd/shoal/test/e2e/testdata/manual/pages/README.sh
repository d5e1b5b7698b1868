# shellcheck shell=bash

#: start
start_postgres

#: after for temp
counts 3 sensor-1/temp shoal history read devices
