/*-------------------------------------------------------------------------
 *
 * lease_mistake.c
 *		Makes order_lease.c break a rule in the libraries of long/lease_mutation.sh.
 *
 * MISTAKE is the name of that rule.
 *
 *-------------------------------------------------------------------------
 */
#include <stdbool.h>
#include <string.h>

#ifndef MISTAKE
#define MISTAKE ""
#endif

bool
lease_mistake(const char *name)
{
	return strcmp(name, MISTAKE) == 0;
}
