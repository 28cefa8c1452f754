/** Connects this broker's tokens, log signers and key usage data to the rest of the cluster. */

import { requiredApprovalRules } from '../../../policy/decide/rule-quorum.ts';
import type { Log } from '../../common/telemetry/log.ts';
import { SharedKeys } from '../../keys/cluster/shared-keys.ts';
import type { EncryptionCounter } from '../../keys/gcm-limits.ts';
import type { KeyCatalog } from '../../keys/key-catalog.ts';
import type { LogSigners } from '../../keys/log-key/log-signers.ts';
import { PendingReservations } from '../../keys/pending-reservations.ts';
import type { TokenKeys } from '../../keys/token-keys.ts';
import type { Cluster } from '../../state/cluster/cluster.ts';
import type { StateStore } from '../../state/sqlite/database.ts';
import type { PolicyHolder } from '../policy/policy-holder.ts';

/** Retry interval for a log key handover that a token failure interrupted. No local rotation would retry it. */
const SIGNER_RETRY_MS = 15_000;

/** @returns undefined for a standalone broker; otherwise the shared keys, which `opened` disposes of */
export function shareKeys(
  opened: Pick<AsyncDisposableStack, 'use' | 'adopt'>,
  parts: {
    readonly keys: TokenKeys;
    readonly encryptions: EncryptionCounter;
    readonly cluster: Cluster | undefined;
    readonly store: StateStore;
    readonly catalog: KeyCatalog;
    readonly signedLog: { readonly signers: LogSigners; connectSigner(keys: TokenKeys): Promise<void> };
    readonly policy: Pick<PolicyHolder, 'current'>;
    readonly config: { readonly state: string };
    readonly log: Log;
  },
): SharedKeys | undefined {
  const { cluster, keys, signedLog, policy } = parts;
  if (cluster === undefined) return undefined;
  const { signers } = signedLog;
  signers.isShared = true;
  const signAgain = () => signers.outcome === 'failed' && void signedLog.connectSigner(keys);
  opened.adopt(setInterval(signAgain, SIGNER_RETRY_MS).unref(), clearInterval);
  return opened.use(
    new SharedKeys({
      ...parts,
      cluster,
      pendingReservations: new PendingReservations(parts.config.state, parts.log),
      // Leave the first connection to startup, which consults the log's witnesses first.
      onProven: (key) => {
        if (key === signers.key && signers.outcome !== undefined) void signedLog.connectSigner(keys);
      },
      isAutoReplaced: (key) => requiredApprovalRules(policy.current, 'Admin.RotateKey', key).length === 0,
    }),
  );
}
