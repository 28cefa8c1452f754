/** Joins the pages that one or several brokers export into a bundle. */

import { InvalidArgumentError } from 'commander';
import { bundleFile } from '../../../audit/tlog/bundle/records.ts';
import { CLOCK_SKEW_MS } from '../../../audit/tlog/heads/commitment.ts';
import type { TrailPage, TrailQuestion } from '../../../client/trail.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';

export type AskForPage = (question: TrailQuestion) => Promise<TrailPage>;

interface Wanted {
  /** Default: whose trail the first broker says it gives. */
  readonly subject?: string;
  readonly from: string;
  readonly to?: string | undefined;
  /** Milliseconds of the Unix epoch. Default: the brokers are believed what time it is. */
  readonly now?: number;
}

interface FetchedBundle {
  /** Further pages are asked for as it is read. */
  readonly chunks: AsyncIterable<Uint8Array>;
  /** The vkeys that the brokers name as their own. */
  readonly namedKeys: readonly string[];
}

/** The first page waits for a commitment and for witnesses. */
export const PAGE_TIMEOUT_SECONDS = 30;

/** Parses `--out`: the bundle is read again to be verified. */
export function bundlePath(text: string): string {
  if (text === '-' || /^\/dev\/(?:std|fd\/|null)/.test(text))
    throw new InvalidArgumentError('Give the name of a file.');
  return text;
}

/**
 * The period ends at `to`, or at the present of the broker whose clock is furthest behind if that is earlier.
 *
 * @param brokers at least one
 * @param origins the signed list of origins
 * @throws CliError with exit code 2 for an empty period or the same log twice, 5 when a broker cuts the period short; LastmileError
 */
export async function fetchBundle(
  brokers: readonly AskForPage[],
  { subject, from, to, now = 0 }: Wanted,
  origins?: string,
): Promise<FetchedBundle> {
  if (to !== undefined && from >= to)
    throw new CliError(EXIT.usage, `--from ${from} is not before --to ${to}`);
  const firsts = await Promise.all(brokers.map((ask) => ask({ since: from, until: to ?? '' })));
  if (new Set(firsts.map(({ origin }) => origin)).size < firsts.length)
    throw new CliError(
      EXIT.usage,
      `two brokers have the same log: ${firsts.map(({ origin }) => origin).join(', ')}`,
    );
  // The bundle of a shorter period would be sound, without the uses that were asked about.
  const past = new Date(now - CLOCK_SKEW_MS).toISOString();
  const short = firsts.find(({ until }) => until < past && (to === undefined || until < to));
  if (short !== undefined)
    throw new CliError(
      EXIT.incomplete,
      `${short.origin} ends the period at ${short.until}, earlier than was asked for`,
      {
        advice: "compare its clock with this machine's; for the shorter period, give that time as --to",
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

async function* pagesFrom(first: TrailPage, ask: AskForPage): AsyncGenerator<Uint8Array> {
  for (let page = first; ; page = await ask({ pageToken: page.nextPageToken })) {
    yield page.content;
    if (page.nextPageToken === '') return;
  }
}
