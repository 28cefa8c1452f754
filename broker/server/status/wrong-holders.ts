/** Warns about bearer tokens and credentials that were presented by a party other than their holder. */

import { firstEntries } from '../../audit/query/queries.ts';
import type { LogReader } from '../../audit/reader/log-reader.ts';
import { lastmileLine } from '../../base/command-hint.ts';
import type { Remedy } from '../../base/remedy.ts';
import { type Alarm, alarm } from '../../common/alarms/alarm.ts';
import type { RequestCounter } from '../../common/telemetry/request-counter.ts';

const DESCRIPTIONS = {
  EVIDENCE_REPLAYED: 'a bearer token was presented with a second key',
  CREDENTIAL_WRONG_HOLDER: 'a credential was presented with another certificate',
};
const CAUSES = 'it was stolen, or its workload changed keys';
const INVESTIGATE: Remedy = [
  { command: lastmileLine`audit query --decision deny`, note: 'see whose it was' },
  { page: 'docs/runbooks/workload-compromised.md', when: 'the workload has not changed keys' },
];
/** A copied certificate raises its own finding, which an operator can acknowledge. */
const RENEWAL = 'Attestation.RenewCertificate';
const RECENT_MS = 3_600_000;

/** Counts since startup. The request counters stay exact even when the audit log only summarises a flood. */
export function wrongHolders(requests: RequestCounter): Readonly<Record<string, number>> {
  const counts = [...requests.all()].filter(({ method }) => method !== RENEWAL);
  const timesOf = (reason: string): number =>
    counts.reduce((sum, { outcome, count }) => sum + (outcome === reason ? count : 0), 0);
  return Object.fromEntries(Object.keys(DESCRIPTIONS).map((reason) => [reason, timesOf(reason)]));
}

export function wrongHolderAlarms(requests: RequestCounter): Alarm[] {
  const counts = wrongHolders(requests);
  return Object.entries(DESCRIPTIONS).flatMap(([reason, what]) => {
    const times = counts[reason];
    if (times === 0) return [];
    const summary = `${what} and refused (${reason}, ${times} since the start): ${CAUSES}`;
    return alarm('credential-wrong-holder', {
      summary,
      remedy: [
        ...INVESTIGATE,
        {
          page: 'docs/runbooks/alerts.md#restart-the-broker',
          when: 'each refusal is explained or contained',
          note: 'reset the count, an hour or more after the last refusal',
        },
      ],
    });
  });
}

interface Refusal {
  readonly reason: string;
  readonly summary: string;
  readonly untilMs: number;
}

/** Finds the recent refusals from before the start in the audit log, so that a restart does not hide a theft. */
export class EarlierWrongHolders {
  readonly #reader: Pick<LogReader, 'queries'>;
  readonly #clock: { now(): number };
  #refusals: readonly Refusal[] | undefined;

  constructor(reader: Pick<LogReader, 'queries'>, clock: { now(): number }) {
    this.#reader = reader;
    this.#clock = clock;
  }

  /** Queries the log once. Omits the reasons that `wrongHolderAlarms` or a `carried` alarm reports. */
  async alarms(requests: RequestCounter, carried: readonly Alarm[] = []): Promise<Alarm[]> {
    this.#refusals ??= await this.#lastRefusals();
    const counts = wrongHolders(requests);
    return this.#refusals
      .filter(({ reason, untilMs }) => counts[reason] === 0 && this.#clock.now() < untilMs)
      .filter(({ reason }) => !carried.some(({ summary }) => summary.includes(reason)))
      .map(({ summary, untilMs }) =>
        alarm('credential-wrong-holder', { summary, remedy: [...INVESTIGATE, { untilMs }] }),
      );
  }

  async #lastRefusals(): Promise<Refusal[]> {
    const found: Refusal[] = [];
    const now = this.#clock.now();
    const since = new Date(now - RECENT_MS).toISOString();
    for (const [reason, what] of Object.entries(DESCRIPTIONS)) {
      const filter = { reason, since, not: { operation: RENEWAL } };
      const { entries } = await firstEntries(this.#reader.queries(), filter, { limit: 1 });
      const time = entries[0]?.entry.time;
      if (time === undefined) continue;
      const summary = `${what} and refused (${reason}, last at ${time}): ${CAUSES}`;
      found.push({ reason, summary, untilMs: Math.min(now, Date.parse(time)) + RECENT_MS });
    }
    return found;
  }
}
