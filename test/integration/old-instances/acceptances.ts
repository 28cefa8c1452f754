/** The acceptances, dismissal, denial, author and alarm that the fixtures hold. */

import { LEDGER } from './retries.ts';

export const ACCEPTED_RISKS = {
  'log-not-witnessed': 'the SIEM keeps a copy',
  'token-not-hardware': { a: 'a test token' },
};

/** Version 1 was read after its last rewrap. It is due for destruction, with `--accept-reads`, within an hour of the recording. */
export const ACCEPTED_READ_KEY = 'doomed/accepted';

/** The client profile of `HOST` that renewed once. An operator dismissed its line. */
export const DISMISSED_PROFILE = 'dismissed';

/** One rule allows both keys, and another denies `operations: [all]` on the closed one. */
export const DESK_KEYS = { open: 'desk/open', closed: 'desk/closed' };

/** The operator gave this workload a key with `workload add`. */
export const GRANTED = 'spiffe://example.org/ns/orders/sa/api';

export const HOST_OWNERS_ROLE =
  '  - { id: host-owners, members: [spiffe://example.org/human/host-owner], allow: { methods: [Admin.DismissCertificates] } }\n';

export const DESK_RULES = `
  - id: desks
    workloads: ["${LEDGER}"]
    keys: [desk/*]
    operations: [encrypt, generate-data-key]
  - id: desk-is-closed
    effect: deny
    workloads: ["${LEDGER}"]
    keys: [${DESK_KEYS.closed}]
    operations: [all]`;

export interface AcceptanceRecord {
  /** The first key of the dismissed line. */
  readonly dismissedKey: string;
  /** The hash of the policy that `workload add` wrote. */
  readonly grantPolicy: string;
  /** A time just before that command, in RFC 3339. */
  readonly beforeGrant: string;
}
