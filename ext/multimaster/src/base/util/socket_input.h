/*-------------------------------------------------------------------------
 *
 * socket_input.h
 *		Tells whether a socket has delivered new input since a certain moment.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_SOCKET_INPUT_H
#define MTM_SOCKET_INPUT_H

/*
 * If two calls return the same mark, all input that was read before the second had arrived before the
 * first.  Returns 0 if the kernel cannot tell.  A process may use this for one socket only.
 */
extern uint64 mtm_socket_input_mark(pgsocket sock, bool is_unix);

#endif							/* MTM_SOCKET_INPUT_H */
