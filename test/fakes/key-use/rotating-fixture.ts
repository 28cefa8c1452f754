/** Wires up rotations and bulk plans as the broker does, with fake tokens, audit log and clock. */

import { vi } from 'vitest';
import type { EntryDraft } from '../../../broker/audit/entry/entry.ts';
import type { Entry } from '../../../broker/audit/entry/entry-format.ts';
import { UseSums } from '../../../broker/audit/reader/use-sums.ts';
import { rowOf } from '../../../broker/audit/write/batch.ts';
import { KeyLifecycle } from '../../../broker/keys/lifecycle/key-lifecycle.ts';
import type { LogSigners } from '../../../broker/keys/log-key/log-signers.ts';
import type { PlanSources } from '../../../broker/keys/rotation/bulk/sources.ts';
import type { PolicyHolder } from '../../../broker/server/policy/policy-holder.ts';
import { openRotationComponents, type RotationComponents } from '../../../broker/server/wiring/rotation.ts';
import { asPort } from '../../../broker/state/sqlite/port.ts';
import { KeySetAgeRows } from '../../../broker/state/tables/key-set-age-rows.ts';
import { People } from '../approvals/approvers.ts';
import { standaloneUses } from '../audit/log-evidence.ts';
import { KeyUseFixture, policyOf } from './key-use-fixture.ts';
import { callAdmin, OPERATORS_POLICY, operatorServicesOf } from './operator-services.ts';
import { scheduleClock } from './schedule-clock.ts';

/** For tests of rotations in which no key is used. */
export function withoutUses({ store, freezes }: KeyUseFixture) {
  return {
    freezes,
    sharedUses: standaloneUses(),
    isImportUnchecked: () => false,
    keySetAges: asPort(new KeySetAgeRows(store)),
    reader: { versionUses: async () => [] },
  };
}

export class RotatingFixture {
  readonly keys: KeyUseFixture;
  readonly entries: Entry[] = [];
  readonly notices: object[] = [];
  readonly people = new People();
  rotating!: RotationComponents;
  generation = 0;
  #onPolicy = (): void => undefined;

  /** On a Monday at noon. */
  constructor() {
    vi.useFakeTimers({
      toFake: ['setTimeout', 'clearTimeout', 'Date'],
      now: Date.parse('2030-01-07T12:00:00Z'),
    });
    this.keys = new KeyUseFixture();
    const append = this.keys.log.append.bind(this.keys.log);
    this.keys.log.append = async (draft) => append(draft).then(() => ({ leafIndex: this.write(draft) }));
    this.policyIs('');
  }

  /** @param more policy text appended after the operators' role */
  policyIs(more: string): void {
    this.keys.policy = policyOf(`${OPERATORS_POLICY}${more}`);
    this.#onPolicy();
  }

  write(draft: Partial<EntryDraft>): number {
    return (
      this.entries.push({ ...draft, leaf: this.entries.length, time: new Date().toISOString() } as Entry) - 1
    );
  }

  /** Logs a runtime manifest with each token's firmware, 1 ms from now. */
  firmwareIs(...firmwares: readonly string[]): void {
    vi.setSystemTime(Date.now() + 1);
    const tokens = this.keys.tokens.map(({ info: { serial } }, i) => ({
      serial,
      firmware: firmwares[i],
      module: String(i).repeat(64),
    }));
    this.generation = this.write({ kind: 'software-generation', detail: { tokens } });
  }

  /** The entry of a signature with the version in use, on the first token. */
  used(key: string, more: Partial<EntryDraft> = {}): void {
    this.write({
      ...{ kind: 'key-use', operation: 'sign', key, generation: this.generation, version: this.inUse(key) },
      attempts: [{ token: this.keys.token.info.serial, outcome: 'ok', performed: 'yes', micros: 1 }],
      output: { kind: 'signature', bytes: 64 },
      ...more,
    });
  }

  readonly reader: PlanSources['reader'] = {
    queryPage: async ({ kind, operation }) => {
      const found = this.entries.filter(
        (one) => one.kind === kind && (operation ?? one.operation) === one.operation,
      );
      return {
        entries: found.reverse().map((entry) => ({ entry, leafIndex: entry.leaf, bytes: Buffer.of() })),
        continueBefore: undefined,
      };
    },
    versionUses: async (key) => {
      const sums = new UseSums();
      for (const entry of this.entries) if (entry.key === key) sums.add(rowOf(entry, ''));
      return sums.all();
    },
  };

  /** Starts or restarts the broker. */
  async start(signers?: LogSigners): Promise<void> {
    await this.rotating?.[Symbol.asyncDispose]();
    const { keys } = this;
    const policy: Pick<PolicyHolder, 'current' | 'follow'> = {
      get current() {
        return keys.policy;
      },
      follow: (follower) => {
        this.#onPolicy = follower;
      },
    };
    this.rotating = await openRotationComponents({
      ...keys,
      policy,
      ...(signers && { signers }),
      lifecycle: new KeyLifecycle(keys.catalog, keys.keys),
      audit: keys.log,
      reader: this.reader,
      sharedUses: standaloneUses(this.reader),
      generation: () => this.generation,
      clock: scheduleClock(),
      enqueueNotification: (type, data) => void this.notices.push({ type, ...data }),
      log: () => undefined,
    });
    keys.confirmations = this.rotating.rotations;
  }

  admin<T = object>(method: string, request: object): Promise<T> {
    const { rotations, plans } = this.rotating;
    const services = operatorServicesOf(this.keys, {
      rotations,
      plans: () => plans,
      approvals: () => this.people,
    });
    return callAdmin(services, method, request) as Promise<T>;
  }

  inUse(key: string): number | undefined {
    return this.keys.catalog.find(key, 0)?.version;
  }

  states(key: string): readonly string[] {
    return this.keys.catalog.versions(key).map(({ state }) => state);
  }

  /** Advances the clock and runs due work until no more entries are written. */
  async pass(ms: number): Promise<void> {
    await vi.advanceTimersByTimeAsync(ms);
    for (let quiet = 0; quiet < 3;) {
      const before = this.entries.length;
      for (let turn = 0; turn < 40; turn++) await new Promise(setImmediate);
      await vi.advanceTimersByTimeAsync(1);
      quiet = before === this.entries.length ? quiet + 1 : 0;
    }
  }

  async close(): Promise<void> {
    await this.rotating[Symbol.asyncDispose]();
    vi.useRealTimers();
    await this.keys.close();
  }
}
