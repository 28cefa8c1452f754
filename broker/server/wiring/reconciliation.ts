/** Connects reconciliation to the tokens, the audit log, the configuration and notifications. */

import type { TokenAdapter } from '../../../hsm-adapters/adapter.ts';
import { profileOf } from '../../../hsm-adapters/profiles/token-profile.ts';
import type { Notification } from '../../api/egress/notification.ts';
import type { Sequencer } from '../../audit/sequencer.ts';
import type { Alarm } from '../../common/alarms/alarm.ts';
import type { Log } from '../../common/telemetry/log.ts';
import {
  findingText,
  problemsOf,
  reconciliationAlarms,
  sharedCountAlarm,
  unobservedAlarms,
} from '../../incident/reconciliation/alarms.ts';
import type { UsageCountSource } from '../../incident/reconciliation/config.ts';
import { Reconciler } from '../../incident/reconciliation/reconciler.ts';
import { loadTokenLogCode } from '../../incident/reconciliation/token-account.ts';
import { unobservedRemedy } from '../../incident/reconciliation/unobserved-remedy.ts';
import type { KeyCatalog } from '../../keys/key-catalog.ts';
import type { TokenKeys } from '../../keys/token-keys.ts';
import type { ConfiguredTokens } from '../../keys/tokens/configured-tokens.ts';
import type { TokenPool } from '../../keys/tokens/token-pool.ts';
import type { ConfigReloader } from '../reload/config-reloader.ts';
import type { Feature } from './feature.ts';

/** Added to a request's deadline to allow for result verification and event loop stalls. */
const ENTRY_GRACE_MS = 60_000;

export interface ReconciliationService {
  readonly reconciler: Reconciler;
  /** The names of the tokens whose usage log or counter is compared. */
  countedTokens(): readonly string[];
  alarms(): readonly Alarm[];
  close(): Promise<void>;
}

interface Needs {
  readonly configuration: ConfigReloader;
  readonly audit: Sequencer;
  readonly catalog: KeyCatalog;
  readonly tokens: ConfiguredTokens;
  readonly pool: TokenPool;
  readonly firstLeaf: number;
  readonly isSuccessor: boolean;
  readonly keys: Pick<TokenKeys, 'settled' | 'stopBackground'>;
  readonly pagesAndEgress: {
    enqueueNotification(type: Notification['type'], data: Notification['data']): void;
  };
  readonly log: Log;
}

/** The workers' counters are always compared, and findings stay open after a token's count is no longer read. */
export const RECONCILIATION: Feature<
  Needs,
  { readonly reconciling: ReconciliationService },
  'reconciliation'
> = {
  async load({ reconciliation }) {
    if (reconciliation.tokens.some(({ log }) => log !== undefined)) await loadTokenLogCode();
  },
  open: (needs) => ({ reconciling: openReconciliation(needs) }),
  restored: ({ reconciling }) => reconciling.reconciler.restored,
  alarms: ({ reconciling, carried }) =>
    carried.untilChecked('reconciliation', reconciling.alarms(), reconciling.reconciler.isRestored),
  metrics: ({ reconciling: { reconciler } }) => ({
    reconciliation: () => ({
      findings: reconciler.accounts.flatMap(({ findings }) => findings).length,
      problems: problemsOf(reconciler).length,
    }),
  }),
  close: ({ reconciling }) => reconciling.close(),
};

/** Call this before the first key use, and schedule the reconciler once the tokens have logged in. */
function openReconciliation(parts: Needs): ReconciliationService {
  const { configuration, audit, tokens, pool, keys, pagesAndEgress, log } = parts;
  // A shared counter cannot tell other brokers' uses from a bypass, as the tallies are never known at one instant.
  const isCompared = ({ isWithoutOthers }: UsageCountSource): boolean =>
    configuration.current.cluster === undefined || isWithoutOthers === true;
  const compared = () => configuration.current.reconciliation.tokens.filter(isCompared);
  const countedTokens = () => compared().map(({ name }) => name);
  const pause = (token: TokenAdapter) => () => {
    const health = pool.health(token);
    health.isPaused = true;
    return () => {
      health.isPaused = false;
      pool.pump();
    };
  };
  const reconciler = new Reconciler({
    ...parts,
    meter: tokens.meter,
    logKey: configuration.current.audit.key,
    tokens: () =>
      tokens.all.map((token) => ({ name: token.name, serial: token.knownSerial, pause: pause(token) })),
    selfTestsEnded: (name) => keys.settled(tokens.all.filter((token) => token.name === name)),
    settings: () => ({
      ...configuration.current.reconciliation,
      tokens: compared(),
      entryGraceMs: configuration.current.limits.maxDeadlineMs + ENTRY_GRACE_MS,
    }),
    onFindings: (findings) => {
      // Send one notification per token and kind of finding, however many keys it covers.
      for (const alike of Map.groupBy(findings, ({ serial, kind }) => `${serial} ${kind}`).values()) {
        const { token, kind: finding } = alike[0]!;
        const count = alike.reduce((sum, one) => sum + one.count, 0);
        const data = { token, finding, keys: alike.filter(({ ckaId }) => ckaId !== '').length, count };
        log(finding === 'undecided' ? 'warn' : 'error', findingText(alike[0]!), data);
        pagesAndEgress.enqueueNotification('reconciliation.finding', {
          origin: audit.origin,
          logSize: audit.size,
          ...data,
        });
      }
    },
  });
  audit.onSequenced = (entry) => reconciler.entered(entry);
  configuration.follow(
    ({ reconciliation }) => reconciliation,
    () => void reconciler.schedule(),
  );
  return {
    reconciler,
    countedTokens,
    close: () => reconciler.close(keys.stopBackground()),
    alarms: () => {
      const counted = new Set(countedTokens());
      const isCluster = configuration.current.cluster !== undefined;
      const unobserved = tokens.all
        .filter(({ name }) => !counted.has(name))
        .map((token) => ({
          name: token.name,
          remedy: unobservedRemedy(token.name, profileOf(token), isCluster),
        }));
      const shared = configuration.current.reconciliation.tokens.filter((count) => !isCompared(count));
      return [
        ...reconciliationAlarms(reconciler),
        ...unobservedAlarms(unobserved),
        ...shared.map(({ name }) => sharedCountAlarm(name)),
      ];
    },
  };
}
