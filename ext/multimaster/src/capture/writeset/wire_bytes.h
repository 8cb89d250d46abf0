/*-------------------------------------------------------------------------
 *
 * wire_bytes.h
 *		Layout of the bytes behind changes.h.
 *
 *	 record		length of the rest u32, kind u8, body
 *	 number		7 bits a byte, low ones first; the top bit says that more follow
 *	 string		its bytes and a NUL
 *
 *	 'R'		number, nspname, relname, whole_row u8, columns,
 *				per column: name, key u8
 *	 'I'		relation, new values
 *	 'U'		relation, has_old u8, [old values,] new values [, checksum u32]
 *	 'D'		relation, old values [, moved u8 [, checksum u32]]
 *	 'C'		before the 'V' of an 'I' or 'U'; see column_record.c
 *	 'X'		relation, copies, new values (only the identity if copies is 0)
 *	 'L'		relation, LockTupleMode u8, old values
 *	 'T'		restart_seqs u8, count, relations
 *	 'Q'		query, search_path, role, settings, per setting: name, value
 *	 'V'		in a journal: 4 bytes of 0, life i64, replaced i64, before the row's change
 *	 'O'		MtmLargeObjectOp u8, OID, owner, offset (high, low 32 bits), data
 *	 'K'		first in a journal entry of version 3: is a repair u8, per node: ID u8, progress i64
 *	 'S'		in a journal entry of version 4: relation, identity of a discarded duplicate, identity of its survivor
 *	 'M'		prefix, content
 *	 value		MtmValueKind u8; if it has data: length, bytes.  PACKED makes a record extended.
 *
 * 'C', 'M', 'X', and 'U' and 'D' with their optional last fields, are the extended records.
 * They need version 3 of log entries or of journal entries.  checksum.c defines the checksum.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_WIRE_BYTES_H
#define MTM_WIRE_BYTES_H

#define MTM_NUMBER_BYTES	5	/* at most, for 32 bits */

#endif							/* MTM_WIRE_BYTES_H */
