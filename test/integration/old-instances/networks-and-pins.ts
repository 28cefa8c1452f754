/** The rules with `networks`, the PIN dates and the usage log's gap that the fixtures hold. */

import { LEDGER } from './retries.ts';

/** The release denied `far` for the caller's address, which raised a finding. */
export const TIED_KEYS = { near: 'tied/near', far: 'tied/far' };

export const NETWORK_RULES = `
  - id: tied-near
    workloads: ["${LEDGER}"]
    keys: [${TIED_KEYS.near}]
    operations: [sign]
    networks: [127.0.0.0/8, "::1/128"]
  - id: tied-far
    workloads: ["${LEDGER}"]
    keys: [${TIED_KEYS.far}]
    operations: [sign]
    networks: [192.0.2.0/24, "2001:db8::/32"]`;

export interface NetworksAndPins {
  /** The id of the open `wrong-network` finding. */
  readonly wrongNetwork: string;
  /** The declared date of token b's PIN, in RFC 3339. It is older than the instance's `pin_max_age`. */
  readonly pinDeclaredAt: string;
}

/** Token a's usage log in `COMMIT-usage-log`, beside the instance. It has heartbeats and one unacknowledged gap. */
export const USAGE_LOG = 'usage.log';
export const GAP_REASON = 'the device was rebooted';
