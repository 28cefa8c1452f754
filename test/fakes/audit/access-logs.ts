/** Writes the entries that change access into several audit logs with one clock, as members and restores would. */

import { onTestFinished } from 'vitest';
import { History } from '../../../broker/audit/history/history.ts';
import { accessChanges } from '../../../broker/evidence/reports/access-history/access-changes.ts';
import { accessAt } from '../../../broker/evidence/reports/access-history/past-access.ts';
import { policyHash } from '../../../broker/server/policy/history.ts';
import { diffPolicies } from '../../../policy/diff/diff.ts';
import { diffLines } from '../../../policy/diff/format-diff.ts';
import { AuditLogFixture } from './audit-log-fixture.ts';

export const id = (name: string) => `spiffe://example.org/${name}`;
const OWN = { subject: 'lastmile', decision: 'allow', performed: 'yes' } as const;

export class AccessLogs {
  readonly texts = new Map<string, Buffer>();
  #time = Date.UTC(2026, 2, 2);

  readonly read = async (hash: string) => this.texts.get(hash);

  /** Returns a time that no entry has. */
  now(): string {
    return new Date(this.#time + 500).toISOString();
  }

  pass(milliseconds: number): void {
    this.#time += milliseconds;
  }

  /** Returns the policy's hash. */
  store(policy: object | string): string {
    const text = Buffer.from(typeof policy === 'string' ? policy : JSON.stringify({ version: 1, ...policy }));
    this.texts.set(policyHash(text), text);
    return policyHash(text);
  }

  async open(origin: string) {
    const fixture = new AuditLogFixture();
    onTestFinished(() => fixture.close());
    const log = await fixture.open();
    let active = '';
    const append = async (entry) => {
      this.pass(1000);
      fixture.clock.jump(this.#time - fixture.clock.now());
      return (await log.append({ ...OWN, ...entry })).leafIndex;
    };
    const activate = async (after: string, more = {}) => {
      const compared =
        active !== '' && !('differences' in more) && diffPolicies(this.#text(active), this.#text(after));
      const lines = compared?.ok && { differences: diffLines(compared.diff) };
      const detail = JSON.parse(JSON.stringify({ before: active, after, ...lines, ...more }));
      active = after;
      await append({ kind: 'policy', operation: 'activate', detail });
    };
    /** Without `administrators`, this is the manifest of a release before 0.8.0. */
    const start = (administrators?: string[], more = {}) => {
      const listed = administrators && { administrators: administrators.map(id), security: {} };
      const detail = { configuration: String(administrators), ...listed, ...more };
      return append({ kind: 'software-generation', operation: 'start', detail });
    };
    const freezing =
      (kind: string) =>
      (name: string, more = {}) =>
        append({ kind, operation: 'Admin.Freeze', detail: { what: 'workload', whom: id(name) }, ...more });
    /** @param frozen the time of each copied freeze, by workload */
    const restore = async (predecessor: string, policy: string, frozen: Record<string, string> = {}) => {
      await append({
        kind: 'log',
        operation: 'log.restore',
        detail: { predecessor: { origin: predecessor } },
      });
      await activate(policy);
      for (const [name, since] of Object.entries(frozen)) {
        await freezing('freeze')(name, {
          detail: { what: 'workload', whom: id(name), since, by: id('root') },
        });
      }
    };
    const stop = () => append({ kind: 'log', operation: 'log.close' });
    const queries = log.reader.queries();
    // Responses name their log, as a running broker's do.
    const page = async (filter, request) => ({ ...(await queries.page(filter, request)), origin });
    const freezes = { freeze: freezing('freeze'), unfreeze: freezing('unfreeze') };
    return { origin, log: { ...queries, page }, append, activate, start, restore, stop, ...freezes };
  }

  /** Oldest first. */
  async changes(logs, since = new Date(0).toISOString(), read = this.read) {
    const { changes } = await accessChanges(logs, { since, until: this.now() }, read);
    return changes.sort((one, other) => one.time.localeCompare(other.time));
  }

  /** Returns the sentence of every difference. */
  async differences(logs, since?: string): Promise<string[]> {
    const changes = await this.changes(logs, since);
    return changes.flatMap(({ differences }) => differences?.map(({ text }) => text) ?? 'not known');
  }

  /** @param frozenNow the workloads that the broker reports as frozen */
  async accessAt(logs, at: string, frozenNow: string[] = [], abilities = []) {
    const frozen = frozenNow.map((name) => ({ kind: 'workload', subject: id(name) }));
    const access = await accessAt(new History(logs), at, { frozen, abilities });
    return { ...access, frozen: access.frozen.map(({ subject }) => subject.replace(id(''), '')) };
  }

  #text(hash: string): Buffer {
    return this.texts.get(hash) ?? Buffer.alloc(0);
  }
}
