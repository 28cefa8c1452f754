/** Follows a batch of freezes: freezes the keys that are still unknown, then reports what each freeze matched. */

import type { History } from '../../../audit/history/history.ts';
import { findCredentialKey } from '../../../audit/query/credential-key.ts';
import { firstEntries, type LogQueries } from '../../../audit/query/queries.ts';
import type { ControlClient } from '../../../client/control-client.ts';
import { withHistory } from '../../investigation/query/open-history.ts';
import type { ConnectionFlags } from '../../shared/connection.ts';
import type { CliContext } from '../../shared/context.ts';
import { printable, write } from '../../shared/output.ts';
import { findMatch, type Match, matchText, withMistyping } from './freeze-match.ts';

/** One element of `freeze --json`. `followUp` completes it in place. */
export interface Frozen {
  readonly kind: string;
  readonly subject: string;
  readonly log: { readonly leafIndex: number } | null;
  /** Set only for a credential. */
  credentialKeys?: readonly string[];
  readonly warnings: string[];
  match?: Match;
}

/** Limits the search for one key, and the search for all matches. */
const SEARCH_MS = 5000;

/** Reports failures as warnings, because the freezes are already in effect. */
export async function followUp(
  context: CliContext,
  flags: ConnectionFlags & { readonly reason: string },
  client: ControlClient,
  all: readonly Frozen[],
): Promise<void> {
  const keyless = () => all.filter(({ credentialKeys }) => credentialKeys?.length === 0);
  async function freezeKey(one: Frozen, credentialKey = ''): Promise<void> {
    const { kind, subject } = one;
    try {
      const answer = await client.admin('Freeze', {
        kind,
        subject,
        reason: flags.reason,
        credentialKey,
        keyOnly: true,
      });
      one.credentialKeys = answer.credentialKeys;
      one.warnings.push(...answer.warnings.filter((text) => !one.warnings.includes(text)));
    } catch (error) {
      one.warnings.push(`the freeze of the key of ${subject} failed: ${(error as Error).message}`);
    }
  }

  // The broker searches its own log, also for a role that may not read it.
  for (const one of keyless()) await freezeKey(one);
  const explained = new Map<Frozen, string>();
  const timeout = Math.min(flags.timeout, SEARCH_MS);
  await withHistory(context, { ...flags, timeout, skipsArchives: true }, undefined, async (opened) => {
    for (const one of keyless()) {
      const key = await firstIn(opened.history.withTimeLimit(SEARCH_MS), (log) => keyOf(log, one.subject));
      if (key !== undefined) await freezeKey(one, key);
    }
    const history = opened.history.withTimeLimit(SEARCH_MS);
    const serialOf = async (token: string) =>
      (await client.admin('ListTokens', {})).tokens.find(({ name }) => name === token)?.serial || token;
    for (const one of all) {
      one.match = await findMatch({ history, serialOf }, one.kind, one.subject, one.credentialKeys);
      one.match = await withMistyping({ ...opened, history }, one.kind, one.subject, one.match);
    }
    for (const one of keyless()) {
      const text = await firstIn(history, (log) => sharedKeyWarning(log, one.subject));
      if (text !== undefined) explained.set(one, text);
    }
  }).catch((error: Error) => {
    for (const one of all) one.match ??= { gaps: [error.message] };
  });
  for (const one of keyless())
    one.warnings.push(
      explained.get(one) ??
        `the public key of ${one.subject} is unknown, so another certificate for that key still works: repeat the command with the certificate file`,
    );
  if (flags.json === true) return;
  for (const line of new Set(all.flatMap(linesOf))) await write(context.stderr, `${printable(line)}\n`);
}

function linesOf({ kind, subject, credentialKeys = [], warnings, match }: Frozen): string[] {
  return [
    ...credentialKeys.map((key) => `the freeze covers every credential with the public key ${key}`),
    ...(match ? [matchText(kind, subject, match)] : []),
    ...warnings.map((text) => `warning: ${text}`),
  ];
}

/** The digest may be that of a key itself. */
async function keyOf(log: LogQueries, digest: string): Promise<string | undefined> {
  const key = await findCredentialKey(log, digest);
  if (key !== undefined) return key;
  return (await firstEntries(log, { credentialKey: digest }, { limit: 1 })).entries[0]?.entry.credentialKey;
}

async function sharedKeyWarning(log: LogQueries, digest: string): Promise<string | undefined> {
  const filter = { credential: digest, not: { credentialKey: '' } };
  const key = (await firstEntries(log, filter, { limit: 1 })).entries[0]?.entry.credentialKey;
  return (
    key &&
    `this freeze of ${digest} covers no public key. It was last used with the key ${key}: if that leaked, freeze it as a credential too`
  );
}

/** Ignores a log that fails. The caller warns if nothing is found, and `findMatch` reports the gaps. */
async function firstIn(history: History, search: (log: LogQueries) => Promise<string | undefined>) {
  const { found } = await history.ask(
    (_log, logs) => Promise.all(logs.map(({ log }) => search(log).catch(() => undefined))),
    { about: 'selected-brokers' },
  );
  return found.find((one) => one !== undefined);
}
