/** Writes the entries of a theft into the logs of one or more brokers, and shows them as the console does. */

import { hash } from 'node:crypto';
import type { EntryDraft } from '../../../broker/audit/entry/entry.ts';
import { mergedLog, type NamedLog } from '../../../broker/audit/query/multi-log.ts';
import { LastmileError } from '../../../broker/client/transport/errors.ts';
import { ROUTES } from '../../../broker/console/routes.ts';
import { periodOf } from '../../../broker/console/views/period.ts';
import { AuditLogFixture, draftOf } from './audit-log-fixture.ts';
import { manifestWith } from './spread-history.ts';

export const API = 'spiffe://example.org/api';
export const HOUR = 3_600_000;

export const digest = (name: string): string => hash('sha256', name);
/** The entry fields of a caller with the certificate `name`. */
export const caller = (name: string, address: string, more: object = {}) => ({
  credential: digest(name),
  credentialKey: digest(`key of ${name}`),
  peer: `${address}:4000`,
  ...more,
});

export class TheftHistory {
  readonly clock = new AuditLogFixture().clock;
  readonly logs: NamedLog[] = [];
  /** The detector's list. */
  readonly findings: Record<string, unknown>[] = [];
  /** The brokers' responses, by method. Any other method is denied. */
  readonly answers: Record<string, object> = {
    ListFindings: {
      findings: this.findings,
      state: 'running',
      problems: [],
      otherOrigins: [],
      learningUntil: '',
    },
    ListFreezes: { freezes: [] },
  };
  readonly #writers: Awaited<ReturnType<AuditLogFixture['open']>>[] = [];
  #turn = 0;

  static async open(origins: readonly string[] = ['a']): Promise<TheftHistory> {
    const history = new TheftHistory();
    for (const [i, origin] of origins.entries()) {
      const writer = await new AuditLogFixture().open({ clock: history.clock });
      await writer.append(manifestWith(origins.toSpliced(i, 1)));
      const whole = writer.reader.queries();
      const page: NamedLog['log']['page'] = async (...query) => ({ ...(await whole.page(...query)), origin });
      history.#writers.push(writer);
      history.logs.push({ origin, log: { page, count: (...query) => whole.count(...query) } });
    }
    return history;
  }

  get time(): string {
    return new Date(this.clock.now()).toISOString();
  }

  /** Appends to the last log, which has every finding and the entries that it cites. */
  async append(draft: EntryDraft, log = -1): Promise<number> {
    this.clock.advance(1);
    return (await this.#writers.at(log)!.append(draft)).leafIndex;
  }

  /** The logs take turns. */
  async use(who: object, operation: string, key: string, times = 1): Promise<void> {
    for (let n = 0; n < times; n++) {
      const draft = draftOf('api', { operation, key, version: 1, performed: 'yes', ...who });
      await this.append(draft, this.#turn++ % this.#writers.length);
    }
  }

  /** Appends a request, and an alert that cites it. Returns the alert's ID. */
  async alert(signal: string, who: object, more: object = {}): Promise<string> {
    const key = signal === 'canary' ? 'decoy' : '';
    const request = draftOf('api', { key: 'decoy', decision: 'deny', reason: 'POLICY_DENIED', ...who });
    const leaf = await this.append(request);
    const workload = request.kind === 'log' ? API : request.subject;
    const times = { firstAt: this.time, lastAt: this.time };
    const id = `${signal}-${leaf}`;
    const detail = {
      id,
      signal,
      severity: 'alert',
      workload,
      key,
      text: 'why',
      leaves: [leaf],
      ...times,
      ...more,
    };
    const own = { kind: 'log', subject: 'lastmile', decision: 'allow' } as const;
    const leafIndex = await this.append({ ...own, operation: 'anomaly.finding', detail });
    this.findings.push({ ...detail, id: `${id}@${this.logs.at(-1)!.origin}`, leafIndex });
    return id;
  }

  async operate(
    kind: EntryDraft['kind'],
    operation: string,
    detail: object,
    more: object = {},
  ): Promise<void> {
    const fields = {
      kind,
      operation,
      performed: 'yes',
      detail: { why: 'INC-1', ...detail },
      ...more,
    } as const;
    await this.append(draftOf('operator', fields));
  }

  async confirm(...ids: string[]): Promise<void> {
    await this.operate('method', 'Admin.AcknowledgeAnomalies', { ids, misuse: true });
    for (const one of this.findings.filter(({ id }) => ids.includes(String(id).split('@')[0]!)))
      Object.assign(one, { acknowledged: true, misuse: true });
  }

  async freeze(what: string, whom: string, more: object = {}): Promise<void> {
    const { freezes } = this.answers['ListFreezes'] as { freezes: object[] };
    const { why: reason = 'INC-1' } = more as { why?: string };
    freezes.push({
      kind: what,
      subject: whom,
      since: this.time,
      by: 'spiffe://example.org/operator',
      reason,
    });
    await this.operate('freeze', 'Admin.Freeze', { what, whom, isAdministrator: false, ...more });
  }

  async freezeCertificate(name: string, more: object = {}): Promise<void> {
    await this.freeze('credential', digest(name), more);
    const whom = `${digest(name)}/key/${digest(`key of ${name}`)}`;
    await this.operate('freeze', 'Admin.Freeze', { what: 'credential', whom, ...more });
  }

  unfreeze(what: string, whom: string): Promise<void> {
    return this.operate('unfreeze', 'Admin.Unfreeze', { what, whom });
  }

  withdraw(key: string, version = 1): Promise<void> {
    const settings = { version, state: 'compromised' };
    return this.operate('method', 'Admin.CompromiseKeyVersion', { settings }, { key, version });
  }

  /** @param logs replaces the logs, as with a pruned one */
  show(address: string, logs: readonly NamedLog[] = this.logs) {
    const call = async (name: string, { id }: { id?: string } = {}) => {
      const answer = this.answers[name];
      if (answer === undefined) throw new LastmileError('POLICY_DENIED', `no ${name}`, { performed: 'no' });
      return id ? { ...answer, findings: this.findings.filter((one) => one['id'] === id) } : answer;
    };
    const { pathname, searchParams: params } = new URL(address, 'http://console');
    return ROUTES.get(pathname)!({
      client: { admin: call, audit: call, approvals: call } as never,
      log: mergedLog(logs),
      period: periodOf(params, this.clock.now() + 1),
      params,
    });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const writer of this.#writers) await writer.close();
  }
}

/** Returns every link of a document, or of a part of it. */
export function linksIn(value: unknown): { text?: string; label?: string; value?: number; href: string }[] {
  if (typeof value !== 'object' || value === null) return [];
  const own = 'href' in value && value.href ? [value as { href: string }] : [];
  return [...own, ...Object.values(value).flatMap(linksIn)];
}
