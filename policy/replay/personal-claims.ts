/** The claims of a JWT that say who a person is. Entries never hold their values: nothing can be erased from a log. */

/** OpenID Connect Core 1.0, section 5.1, without `sub`, which is meant to be opaque, and the claims that identify nobody. */
export const PERSONAL_CLAIMS: readonly string[] =
  `address birthdate email family_name gender given_name middle_name name nickname
  phone_number picture preferred_username profile website`.split(/\s+/);
