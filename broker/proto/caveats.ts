/**
 * The `caveat` of a member that has lost the database. Listings exit 0 during an outage, so the CLI only warns about
 * this one. It recognises the text, which therefore must not change.
 */
export const OUT_OF_TOUCH =
  'this broker cannot synchronise with its cluster, so its answer may lack recent changes at other members';
