/** Lists the JWT claims that identify a person. Audit entries omit their values because the log cannot be erased. */

/** The standard claims of OpenID Connect Core 1.0, section 5.1, except the opaque `sub` and non-identifying ones. */
export const PERSONAL_CLAIMS: readonly string[] =
  `address birthdate email family_name gender given_name middle_name name nickname
  phone_number picture preferred_username profile website`.split(/\s+/);
