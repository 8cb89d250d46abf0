/*-------------------------------------------------------------------------
 *
 * tree_walkers.h
 *		nodes/nodeFuncs.h, for code that passes callbacks to its walkers.
 *
 * PostgreSQL 15 declares the callbacks with an empty parameter list, which
 * in C23 means that they take no arguments.  Later versions cast them in
 * macros, as is done here.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_COMPAT_TREE_WALKERS_H
#define MTM_COMPAT_TREE_WALKERS_H

#include "nodes/nodeFuncs.h"

#if PG_VERSION_NUM < 160000
#define MTM_WALKER(callback)  ((bool (*)()) (pg_funcptr_t) (callback))
#define MTM_MUTATOR(callback) ((Node * (*) ()) (pg_funcptr_t) (callback))

#define expression_tree_walker(node, callback, ...)		expression_tree_walker(node, MTM_WALKER(callback), __VA_ARGS__)
#define raw_expression_tree_walker(node, callback, ...) raw_expression_tree_walker(node, MTM_WALKER(callback), __VA_ARGS__)
#define query_tree_walker(query, callback, ...)			query_tree_walker(query, MTM_WALKER(callback), __VA_ARGS__)
#define planstate_tree_walker(state, callback, ...)		planstate_tree_walker(state, MTM_WALKER(callback), __VA_ARGS__)
#define expression_tree_mutator(node, callback, ...)	expression_tree_mutator(node, MTM_MUTATOR(callback), __VA_ARGS__)
#define query_tree_mutator(query, callback, ...)		query_tree_mutator(query, MTM_MUTATOR(callback), __VA_ARGS__)
#endif

#endif							/* MTM_COMPAT_TREE_WALKERS_H */
