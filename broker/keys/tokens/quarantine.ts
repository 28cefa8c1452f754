/** Quarantines a token that returned a wrong result, with one audit entry and one operational log line each time. */

import type { TokenAdapter } from '../../../hsm-adapters/adapter.ts';
import type { AuditLog } from '../../audit/entry/entry.ts';
import type { Log } from '../../common/telemetry/log.ts';

export class Quarantine {
  readonly #audit: AuditLog;
  readonly #log: Log;
  /** The login generation in which each token was quarantined. */
  readonly #since = new WeakMap<TokenAdapter, number>();

  constructor(audit: AuditLog, log: Log) {
    this.#audit = audit;
    this.#log = log;
  }

  impose(token: TokenAdapter, finding: string): void {
    // Many signatures in flight may report the same token. Quarantine and audit it only once.
    if (token.state === 'blocked' && this.#since.get(token) === token.loginGeneration) return;
    this.#since.set(token, token.loginGeneration);
    this.#log('error', 'a token returned a wrong result and is quarantined', { token: token.name, finding });
    token.quarantine(finding);
    this.#audit
      .append({
        kind: 'token',
        subject: 'lastmile',
        operation: 'quarantine',
        decision: 'deny',
        performed: 'yes',
        detail: { token: token.info?.serial ?? '', finding },
      })
      .catch((error) =>
        this.#log('error', 'cannot write a finding to the audit log', { finding, error: String(error) }),
      );
  }
}
