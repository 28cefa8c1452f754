/** Expands one recorded entry for each kind of request into a seeded week of entries. */

import { hash } from 'node:crypto';
import type { DigestedContent, EntryDraft } from '../../../broker/audit/entry/entry.ts';
import { HOUR_MS, WEEK_MS } from './backdate.ts';
import type { Workload } from './workloads.ts';

type Recorded = EntryDraft & { readonly time: string };

type Evidence = { readonly digest: string; readonly claims: Readonly<Record<string, string>> };

export interface Recording {
  readonly workload: Workload;
  /** In log order: a CI job's attestation, then one key use for each of the workload's requests. */
  readonly entries: readonly Recorded[];
}

interface TimedDraft {
  readonly at: number;
  readonly draft: EntryDraft;
}

/** A CI run signs this many images, a second apart. */
const USES_PER_RUN = 3;

/** Returns the entries of the week before `end`, oldest first. */
export function syntheticEntries(recordings: readonly Recording[], end: number, seed: number): TimedDraft[] {
  const random = new SeededRandom(seed);
  const serials = [
    ...new Set(
      recordings.flatMap(({ entries }) =>
        entries.flatMap(({ attempts = [] }) => attempts.map((a) => a.token)),
      ),
    ),
  ];
  return recordings
    .flatMap(({ workload, entries }) => {
      const uses = entries.filter(({ kind }) => kind === 'key-use');
      const byWeight = uses.flatMap((use, i) => Array<Recorded>(workload.requests[i]!.weight).fill(use));
      return arrivals(workload, end, random).flatMap((at, n) => {
        const address = random.pick(workload.addresses);
        const common = { address, callerContext: workload.context?.(n), random, serials };
        if (workload.claims === undefined) return [copy(random.pick(byWeight), at, common)];
        const run = newRun(entries, at, random);
        const steps = [run[0]!, ...Array<Recorded>(USES_PER_RUN).fill(run.at(-1)!)];
        return steps.map((step, i) => copy(step, at + i * 1000, common));
      });
    })
    .filter(({ at }) => at < end)
    .sort((one, other) => one.at - other.at);
}

function arrivals({ perHour }: Workload, end: number, random: SeededRandom): number[] {
  const times: number[] = [];
  const start = end - WEEK_MS;
  for (let hour = start - (start % HOUR_MS); hour < end; hour += HOUR_MS) {
    const date = new Date(hour);
    const mean = perHour(date.getUTCHours(), date.getUTCDay() % 6 === 0) * (0.8 + 0.4 * random.next());
    const count = Math.floor(mean + random.next());
    for (let i = 0; i < count; i++) times.push(hour + Math.floor(random.next() * HOUR_MS));
  }
  return times.filter((at) => at >= start).sort((one, other) => one - other);
}

/** Gives a CI job's entries another run ID, commit, SVID, JWT and credential. */
function newRun(entries: readonly Recorded[], at: number, random: SeededRandom): Recorded[] {
  const { credential, attested } = entries.at(-1)!;
  const [svid, { digest, claims }] = attested!.evidence as [Evidence, Evidence];
  const text = JSON.stringify(entries)
    .replaceAll(credential!, random.digest('hex'))
    .replaceAll(svid.digest, random.digest('hex'))
    .replaceAll(digest, random.digest('hex'))
    .replaceAll(`"${claims['sha']}"`, `"${random.digest('hex').slice(0, 40)}"`)
    .replaceAll(`"${claims['run_id']}"`, `"${Math.floor(at / 200)}"`);
  return JSON.parse(text) as Recorded[];
}

interface CopySettings {
  readonly address: string;
  readonly callerContext: ReturnType<NonNullable<Workload['context']>> | undefined;
  readonly random: SeededRandom;
  readonly serials: readonly string[];
}

function copy(recorded: Recorded, at: number, settings: CopySettings): TimedDraft {
  const { address, callerContext, random, serials } = settings;
  const { v, leaf, time, salt, seq, prev, ...entry } = recorded as Recorded & Record<string, unknown>;
  const shift = at - Date.parse(time);
  const vary = (micros: number): number => Math.round(micros * (0.7 + random.next() ** 4 * 3));
  const fresh = (content: DigestedContent | undefined) =>
    content?.sha256 === undefined ? content : { ...content, sha256: random.digest('base64url') };
  const { inputs, attested, detail } = entry;
  const draft: EntryDraft = {
    ...entry,
    // A connection lasts about a day.
    peer: `${address}:${32_768 + ((Math.floor(at / (24 * HOUR_MS)) * 7919) % 28_000)}`,
    callerContext: entry.kind === 'key-use' && callerContext ? { ...callerContext } : undefined,
    input: fresh(entry.input),
    output: fresh(entry.output),
    request: entry.request && random.digest('base64url').slice(0, 21).concat('A'),
    attempts: entry.attempts?.map((one) => ({ ...one, token: random.pick(serials), micros: vary(300) })),
    latencyMicros: entry.latencyMicros && 1200 + vary(700),
    attested: attested && shifted(attested, shift),
    detail: detail && shifted(withoutBindings(detail), shift),
    inputs: inputs && {
      ...shifted(inputs, shift),
      // An SVID lasts all week, but a CI run's credential is new.
      ...(attested === undefined && 'issued' in inputs && { issued: inputs['issued'] }),
      peer: address,
    },
  };
  return { at, draft };
}

/** The state has no binding of a synthetic bearer token, so the next broker would report that it is older than the log. */
function withoutBindings({ bound: _, ...detail }: NonNullable<EntryDraft['detail']>): typeof detail {
  return detail;
}

/** Moves each time in `value`: ISO strings, Unix seconds and milliseconds, and their encodings as typed facts. */
function shifted<Value>(value: Value, shift: number): Value {
  const text = JSON.stringify(value)
    .replace(/\d{4}-\d\d-\d\dT[\d:.]+Z/g, (iso) => new Date(Date.parse(iso) + shift).toISOString())
    .replace(/(?<=":|"~[tid])[12]\d{9}(\d{3})?(?=[,}"])/g, (time, milliseconds) =>
      String(Number(time) + (milliseconds ? shift : Math.floor(shift / 1000))),
    );
  return JSON.parse(text) as Value;
}

class SeededRandom {
  readonly #seed: number;
  #draws = 0;

  constructor(seed: number) {
    this.#seed = seed;
  }

  digest(encoding: 'hex' | 'base64url'): string {
    return hash('sha256', `${this.#seed} ${this.#draws++}`, encoding);
  }

  /** Returns a number from 0 up to, but not including, 1. */
  next(): number {
    return Number.parseInt(this.digest('hex').slice(0, 8), 16) / 2 ** 32;
  }

  pick<Item>(items: readonly Item[]): Item {
    return items[Math.floor(this.next() * items.length)]!;
  }
}
