/*-------------------------------------------------------------------------
 *
 * cluster_create_passwords.c
 *		Decides which stored passwords are replaced with another server's.
 *
 * The first server's verifiers win, and any server's where a role has none yet.
 * The role that we logged in as is special, because the administrator must still
 * be able to log in.  Its verifier is replaced only by one for the same password.
 * A successful login does not prove that, since the server may use LDAP or PAM.
 *
 *-------------------------------------------------------------------------
 */
#include "cluster_create.h"

#include <openssl/evp.h>
#include <openssl/hmac.h>
#include <openssl/sha.h>
#include <stdio.h>
#include <string.h>

#include "../base/text.h"
#include "../server/connection.h"

#define ANSWER_MS 30000

/* Recomputes the ServerKey of RFC 5802.  A password that SASLprep would change does not match. */
bool
is_scram_of(const char *verifier, const char *password)
{
	static const unsigned char label[] = "Server Key";
	char		salt_text[129];
	char		key_text[45];
	unsigned char salt[sizeof(salt_text)];
	unsigned char salted[SHA256_DIGEST_LENGTH];
	unsigned char key[SHA256_DIGEST_LENGTH];
	unsigned char computed[sizeof(key_text)];
	int			iterations;
	int			length;

	if (verifier == NULL || password == NULL ||
		sscanf(verifier, "SCRAM-SHA-256$%7d:%128[^$]$%*[^:]:%44s", &iterations, salt_text, key_text) != 3)
		return false;

	/* OpenSSL counts the padding as data */
	length = EVP_DecodeBlock(salt, (unsigned char *) salt_text, (int) strlen(salt_text)) -
		(int) (strlen(salt_text) - strcspn(salt_text, "="));
	if (length <= 0 ||
		!PKCS5_PBKDF2_HMAC(password, -1, salt, length, iterations, EVP_sha256(), sizeof(salted), salted) ||
		HMAC(EVP_sha256(), salted, sizeof(salted), label, sizeof(label) - 1, key, NULL) == NULL)
		return false;
	EVP_EncodeBlock(computed, key, sizeof(key));
	return strcmp((char *) computed, key_text) == 0;
}

/* MD5 hashes of one password are equal anyway, and must not replace a SCRAM verifier */
static bool
has_same_login_password(const struct member *from, const struct member *to)
{
	const char *sql = text_format("SELECT rolpassword FROM pg_authid WHERE rolname = %s",
								  server_literal(&to->s, PQuser(to->s.conn)));
	const char *password = PQpass(to->s.conn);

	return is_scram_of(server_value(&from->s, sql), password) && is_scram_of(server_value(&to->s, sql), password);
}

const char *
other_passwords(const struct creation *c, const struct member *from, const struct member *to, bool as_statements)
{
	const char *stored = NULL;
	const char *params[4] = {NULL, as_statements ? "t" : "f", from == &c->member[0] ? "t" : "f"};
	const char *found = NULL;
	PGresult   *result;

	if (server_prepare(&from->s) == MTM_EXIT_OK && server_prepare(&to->s) == MTM_EXIT_OK)
		stored = server_value(&from->s, text_format("SELECT json_object_agg(rolname, rolpassword) FROM pg_authid"
													" WHERE rolpassword IS NOT NULL AND rolname <> %s",
													server_literal(&from->s, c->role)));
	if (stored == NULL)
		return NULL;
	params[0] = stored;
	params[3] = has_same_login_password(from, to) ? "t" : "f";
	result = connection_query(to->s.conn,
							  "SELECT string_agg(CASE WHEN $2::bool THEN format('ALTER ROLE %I PASSWORD %L', rolname, value)"
							  " ELSE quote_ident(rolname) END, CASE WHEN $2::bool THEN '; ' ELSE ', ' END ORDER BY rolname)"
							  " FROM pg_authid JOIN json_each_text($1::json) ON key = rolname"
							  " WHERE (rolname <> session_user OR $4::bool)"
							  " AND (rolpassword IS NULL OR $3::bool AND rolpassword <> value)",
							  4, params, ANSWER_MS);
	if (PQresultStatus(result) != PGRES_TUPLES_OK)
		fail(MTM_EXIT_INTERNAL, "on %s: %s", to->s.who, result_error(result, to->s.conn));
	else if (!PQgetisnull(result, 0, 0))
		found = text_copy(PQgetvalue(result, 0, 0));
	PQclear(result);
	return found;
}
