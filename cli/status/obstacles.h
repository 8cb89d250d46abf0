/*-------------------------------------------------------------------------
 *
 * obstacles.h
 *		The problems that would keep a node from returning, for commands that are about to stop one.
 *
 *-------------------------------------------------------------------------
 */
#ifndef OBSTACLES_H
#define OBSTACLES_H

#include <stdint.h>

#include "../server/cluster_view.h"

#define OBSTACLES_START 1		/* a node that stops would not start again */
#define OBSTACLES_LOGIN 2		/* any node could not open its links again */
#define OBSTACLES_LINK	4		/* two running nodes are not connected */

extern enum mtm_exit obstacles_check(const struct cluster_view *view, uint32_t stopping, int kinds);

#endif							/* OBSTACLES_H */
