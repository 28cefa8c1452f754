/**
 * Freezes rules that have allowed no request within `dormant-after`. Idle time comes from the audit log, so it
 * survives restarts. Each log covers one broker, so in a cluster all must report the rule as dormant.
 */

import type { PolicySet } from '../../../policy/decision.ts';
import { formatDuration } from '../../../policy/names/duration.ts';
import type { Operation } from '../../../policy/operations.ts';
import { auditedChange } from '../../audit/entry/audited-change.ts';
import type { AuditLog } from '../../audit/entry/entry.ts';
import type { OwnHistory } from '../../audit/history/own-history.ts';
import { wasMemberSince } from '../../audit/query/cluster-members.ts';
import { findMigrations, MIGRATION_OPERATIONS, type Migrator } from '../../audit/query/migrations.ts';
import { allEntries, firstEntries, type LogQueries } from '../../audit/query/queries.ts';
import type { ScheduleClock } from '../../common/schedule-clock.ts';
import type { Log } from '../../common/telemetry/log.ts';
import type { FormerUses } from '../../keys/cluster/former-uses.ts';
import type { Cluster } from '../../state/cluster/cluster.ts';
import type { Freezes } from '../../state/freezes.ts';

interface DormantRulesOptions {
  readonly policy: {
    readonly current: Pick<PolicySet, 'allowRules' | 'applicableRuleIds' | 'maxClockDoubtMs'>;
  };
  readonly freezes: Freezes;
  readonly audit: Pick<AuditLog, 'append'>;
  readonly reader: {
    readonly history: Pick<OwnHistory, 'gaps'>;
    queries(options: { signal: AbortSignal }): LogQueries;
  };
  readonly clock: ScheduleClock;
  readonly cluster: Pick<Cluster, 'report' | 'peers' | 'watch' | 'isLeader'> | undefined;
  readonly formerMembers: Pick<FormerUses, 'list'> | undefined;
  readonly log: Log;
}

/** When a rule became idle and when the log last noted that, in epoch milliseconds (0 if unknown). */
interface Activity {
  readonly idleSince: number;
  readonly notedAt: number;
}

const CHECK_INTERVAL_MS = 60_000;
/** The heartbeat field that lists dormant rule IDs, and its maximum length. */
const REPORT = 'dormantRules';
const MAX_REPORTED = 256;
const DAY_MS = 86_400_000;
const OWN = { subject: 'lastmile', decision: 'allow' } as const;
/** Written daily for an idle rule. Its `since` preserves the time of the last use after pruning. */
const IDLE = { kind: 'policy', operation: 'rule.idle' } as const;

export class DormantRules implements AsyncDisposable {
  readonly #options: DormantRulesOptions;
  readonly #ended = new AbortController();
  readonly #timer = setInterval(() => void this.poll(), CHECK_INTERVAL_MS).unref();
  /** The next time each rule needs checking. Keyed by rule object, so a new policy's rules are checked afresh. */
  readonly #nextCheckAt = new WeakMap<object, number>();
  /** IDs of the rules that this broker's log shows as dormant. */
  readonly #dormant = new Set<string>();
  readonly #inCluster = new DisposableStack();
  #checking: Promise<void> | undefined;

  constructor(options: DormantRulesOptions) {
    this.#options = options;
    const { cluster, freezes, policy } = options;
    this.#inCluster.use(cluster?.report(REPORT, () => [...this.#dormant].sort().slice(0, MAX_REPORTED)));
    // Stop reporting frozen rules promptly: an unfreeze before the next check would reset their idle time.
    const forget = (): void => {
      for (const id of this.#dormant)
        if (freezes.rules.has(id) || policy.current.allowRules.get(id)?.dormantAfterMs === undefined)
          this.#dormant.delete(id);
    };
    this.#inCluster.use(cluster?.watch(forget));
  }

  /** Checks all rules. Never rejects: failures go to the operational log and are retried. */
  poll(): Promise<void> {
    this.#checking ??= this.#checkAll().finally(() => {
      this.#checking = undefined;
    });
    return this.#checking;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    clearInterval(this.#timer);
    this.#ended.abort();
    this.#inCluster.dispose();
    await this.#checking;
  }

  async #checkAll(): Promise<void> {
    const { policy, clock, log } = this.#options;
    for (const [id, rule] of policy.current.allowRules) {
      const { dormantAfterMs, notBefore = 0 } = rule;
      if (dormantAfterMs === undefined || clock.now() < (this.#nextCheckAt.get(rule) ?? notBefore)) continue;
      try {
        if (this.#mayAct(id, rule)) await this.#checkRule(id, rule, dormantAfterMs, notBefore);
      } catch (error) {
        if (this.#ended.signal.aborted) return;
        log('warn', 'cannot check whether a rule is dormant', { rule: id, error: String(error) });
      }
    }
  }

  /** Requires a reliable clock, because a forward jump would freeze every rule at once. */
  #mayAct(id: string, rule: object): boolean {
    const { policy, clock, freezes } = this.#options;
    const { allowRules, maxClockDoubtMs } = policy.current;
    return (
      !this.#ended.signal.aborted &&
      allowRules.get(id) === rule &&
      !freezes.rules.has(id) &&
      clock.uncertaintyMs() <= maxClockDoubtMs
    );
  }

  async #checkRule(id: string, rule: object, dormantAfterMs: number, notBefore: number): Promise<void> {
    const { audit, clock, freezes, log } = this.#options;
    const signs = await this.#lastActivity(id);
    const gapsEnd = await this.#endOfGaps(signs);
    if (gapsEnd === undefined) {
      this.#dormant.delete(id);
      return;
    }
    const hasMemberLeft = await this.#hasMemberLeftWithin(dormantAfterMs);
    if (!this.#mayAct(id, rule)) return;
    const now = clock.now();
    const idleSince = Math.max(signs.idleSince || now, notBefore, gapsEnd);
    const since = new Date(idleSince).toISOString();
    const isDormant = clock.earliestNow() - idleSince >= dormantAfterMs;
    if (isDormant) this.#dormant.add(id);
    else this.#dormant.delete(id);
    if (isDormant && !hasMemberLeft && this.#isDormantElsewhere(id, dormantAfterMs)) {
      const why = `dormant: not used since ${since}, and dormant-after is ${formatDuration(dormantAfterMs)}`;
      const detail = { what: 'rule', whom: id, why };
      await auditedChange(audit, { ...OWN, kind: 'freeze', operation: 'rule.dormant', detail }, () =>
        freezes.put({
          kind: 'rule',
          subject: id,
          reason: why,
          by: OWN.subject,
          since: new Date(now).toISOString(),
          replacesOnly: OWN.subject,
        }),
      );
      log('warn', 'a dormant rule is frozen', { rule: id, since });
    } else if (now - signs.notedAt >= DAY_MS) {
      await audit.append({ ...OWN, ...IDLE, rule: id, detail: { since } });
    } else {
      this.#nextCheckAt.set(rule, Math.min(idleSince + dormantAfterMs, signs.notedAt + DAY_MS));
    }
  }

  /** A former member may have used the rule until it left. */
  async #hasMemberLeftWithin(milliseconds: number): Promise<boolean> {
    const { formerMembers, clock } = this.#options;
    const former = (await formerMembers?.list()) ?? [];
    const start = Math.max(0, clock.earliestNow() - milliseconds);
    return former.some((member) => wasMemberSince(member, { since: new Date(start).toISOString() }));
  }

  /** True on the leader if every peer reports the rule dormant or was stopped throughout. A silent peer may be serving. */
  #isDormantElsewhere(id: string, dormantAfterMs: number): boolean {
    const { cluster } = this.#options;
    if (cluster === undefined) return true;
    return (
      cluster.isLeader &&
      cluster
        .peers()
        .every(({ isLive, hasStopped, silentMs, reports: { [REPORT]: said } }) =>
          isLive ? Array.isArray(said) && said.includes(id) : hasStopped && silentMs >= dormantAfterMs,
        )
    );
  }

  /** Returns the latest time of a use that the log may lack: 0 if there is none, and undefined if it is not yet known. */
  async #endOfGaps({ idleSince, notedAt }: Activity): Promise<number | undefined> {
    if (idleSince === 0) return 0;
    const gaps = await this.#options.reader.history.gaps({ since: new Date(idleSince).toISOString() });
    let latest = 0;
    for (const { cause, interval } of gaps) {
      if (interval === undefined) return undefined;
      const end = Date.parse(interval.until);
      // An `IDLE` entry stands for the pruned entries before it.
      if (cause === 'pruned' && end <= notedAt) continue;
      latest = Math.max(latest, end);
    }
    return latest;
  }

  async #lastActivity(rule: string): Promise<Activity> {
    const log = this.#options.reader.queries({ signal: this.#ended.signal });
    const [note] = (await firstEntries(log, { ...IDLE, rule }, { limit: 1 })).entries;
    const noted = note === undefined ? undefined : String(note.entry.detail?.['since']);
    let latest = 0;
    // Filter by time instead of leaf index, because a use may fall between an idle check and the entry that it wrote.
    for await (const { entry } of allEntries(log, { kind: 'unfreeze', since: noted })) {
      const { what, whom } = entry.detail ?? {};
      if (what === 'rule' && whom === rule) latest = Math.max(latest, Date.parse(entry.time));
    }
    const [use] = (
      await firstEntries(log, { kind: 'key-use', decision: 'allow', rule, since: noted }, { limit: 1 })
    ).entries;
    const policy = this.#options.policy.current;
    const covers = ({ spiffeId, key, algorithm }: Migrator, operations: readonly Operation[]): boolean =>
      operations.some((operation) =>
        policy.applicableRuleIds({ spiffeId, key, algorithm, operation }).includes(rule),
      );
    const migrations = findMigrations(log, use?.entry.time ?? noted, (one) =>
      covers(one, MIGRATION_OPERATIONS),
    );
    for await (const one of migrations)
      if (covers(one, [one.read, 're-encrypt'])) latest = Math.max(latest, Date.parse(one.entry.time));
    const orLater = (...times: (string | undefined)[]): number =>
      Math.max(latest, ...times.map((time) => (time === undefined ? 0 : Date.parse(time))));
    return {
      idleSince: orLater(use?.entry.time, noted),
      notedAt: orLater(use?.entry.time, note?.entry.time),
    };
  }
}
