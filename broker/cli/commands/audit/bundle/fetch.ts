/** Fetches export pages from one or more brokers and joins them into an audit bundle. */

import { InvalidArgumentError } from 'commander';
import { bundleFile } from '../../../../audit/tlog/bundle/records.ts';
import { CLOCK_SKEW_MS } from '../../../../audit/tlog/heads/commitment.ts';
import type { TrailPage, TrailQuestion } from '../../../../client/trail.ts';
import { CliError, EXIT } from '../../../../common/errors/cli-error.ts';

export type FetchTrailPage = (query: TrailQuestion) => Promise<TrailPage>;

interface BundleRequest {
  /** Defaults to the subject that the first broker reports. */
  readonly subject?: string;
  readonly from: string;
  readonly to?: string | undefined;
  /** Local time in Unix milliseconds. If omitted, the brokers' clocks are trusted. */
  readonly now?: number;
}

interface FetchedBundle {
  readonly chunks: AsyncIterable<Uint8Array>;
  /** The verifier keys that the brokers report for their own logs. */
  readonly namedKeys: readonly string[];
}

/** Allows for the first page, which waits for a chain head commitment and for witnesses. */
export const PAGE_TIMEOUT_SECONDS = 30;

/** Parses `--out`. It must be a real file, because the bundle is read back for verification. */
export function bundlePath(text: string): string {
  if (text === '-' || /^\/dev\/(?:std|fd\/|null)/.test(text))
    throw new InvalidArgumentError('Give the name of a file.');
  return text;
}

/** @throws CliError with exit code 2 */
export function requireOrderedPeriod(from: string, to: string | undefined): void {
  if (to !== undefined && from >= to)
    throw new CliError(EXIT.usage, `--from ${from} is not before --to ${to}`);
}

/**
 * The period ends at `to` or at the earliest current time among `brokers` (at least one), whichever is first.
 * @throws CliError with exit code 2 for an empty period or a duplicate log, or 5 if a broker shortens the period
 */
export async function fetchBundle(
  brokers: readonly FetchTrailPage[],
  { subject, from, to, now = 0 }: BundleRequest,
  origins?: string,
): Promise<FetchedBundle> {
  requireOrderedPeriod(from, to);
  const firsts = await Promise.all(brokers.map((ask) => ask({ since: from, until: to ?? '' })));
  if (new Set(firsts.map(({ origin }) => origin)).size < firsts.length)
    throw new CliError(
      EXIT.usage,
      `two brokers have the same log: ${firsts.map(({ origin }) => origin).join(', ')}`,
    );
  // A bundle for a shorter period would verify, yet omit some of the requested key uses.
  const past = new Date(now - CLOCK_SKEW_MS).toISOString();
  const short = firsts.find(({ until }) => until < past && (to === undefined || until < to));
  if (short !== undefined)
    throw new CliError(
      EXIT.incomplete,
      `${short.origin} ends the period at ${short.until}, earlier than requested`,
      {
        advice: "compare its clock with this machine's; to accept the shorter period, pass that time as --to",
      },
    );
  const claim = {
    subject: subject ?? firsts[0]!.subject,
    from,
    to: firsts.map(({ until }) => until).sort()[0]!,
  };
  return {
    chunks: bundleFile(
      claim,
      origins,
      firsts.map((first, at) => pagesFrom(first, brokers[at]!)),
    ),
    namedKeys: firsts.flatMap(({ verifierKeys }) => verifierKeys),
  };
}

async function* pagesFrom(first: TrailPage, ask: FetchTrailPage): AsyncGenerator<Uint8Array> {
  for (let page = first; ; page = await ask({ pageToken: page.nextPageToken })) {
    yield page.content;
    if (page.nextPageToken === '') return;
  }
}
