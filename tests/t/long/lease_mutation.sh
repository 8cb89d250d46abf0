#!/bin/bash
# The history checker of read_leases.t must find stale reads when read leases omit one of their waits.
#
#	lease_mutation.sh MISTAKE		one of the waits of the rules E3, E5 and E8 in core/order/README.md
set -euo pipefail

cd "$(dirname "$0")/../../.."
mutant=$PWD/build/lease-mutants/${1:?usage: lease_mutation.sh MISTAKE}
mkdir -p "$(dirname "$mutant")"
rm -f "$mutant.so"

# The mutant takes the place of its original in libmtmcore.a.
cc -fPIC -r -DLEASE_MISTAKES -DMISTAKE="\"$1\"" -o "$mutant.o" core/order/order_lease.c tests/t/lease_mistake.c
make -s -C ext/multimaster shlib="$mutant.so" LDFLAGS_SL="$mutant.o" "$mutant.so"
MTM_TEST_MUTANT=$mutant.so exec perl tests/t/long/read_leases.t
