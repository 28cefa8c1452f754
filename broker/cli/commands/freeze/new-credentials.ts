/**
 * Implements `unfreeze workload --new-credentials`: freezes the credentials in the logs, stores the cut-off, and then
 * lifts the freeze. Each step is an ordinary `Freeze` or `Unfreeze` under the caller's role. The workload stays frozen
 * if any step fails, and the command can be repeated.
 */

import { acceptAdvice, gapText } from '../../../audit/history/gap-advice.ts';
import { type Gap, messagesOf, verdictOf } from '../../../audit/history/verdict.ts';
import { lastmile } from '../../../base/command-hint.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { SET_ARCHIVE } from '../../../evidence/query/gap-remedies.ts';
import type { ListFreezesResponse__Output } from '../../../proto/gen/lastmile/v1/ListFreezesResponse.ts';
import { type CutOff, cutOffsIn } from '../../../state/cut-offs.ts';
import { printable } from '../../shared/output.ts';
import { type Lifted, replaceCutOffs, requireNewKeys, type Sources } from './cut-offs.ts';
import type { SeenCredential } from './seen-credentials.ts';

export interface Contained extends Lifted {
  readonly cutOff: CutOff;
  /** The digests that this command froze. */
  readonly frozenCredentials: readonly string[];
}

/** Concurrent freezes share a write to the disk. */
const BATCH = 8;

export async function unfreezeWithNewCredentials(
  { client, search }: Sources,
  workload: string,
  admitted: readonly string[],
  reason: string,
): Promise<Contained> {
  const listed = await client.admin('ListFreezes', {});
  const cutOff = { workload, time: frozenSince(listed, workload), admitted };
  const { seen, gaps } = await search(workload, cutOff.time);
  requireNewKeys(seen, cutOff);

  const suspect = seen.filter(({ digest }) => !admitted.includes(digest));
  const frozenCredentials = unfrozenAmong(suspect, listed);
  await freezeCredentials(client, frozenCredentials, reason);
  await replaceCutOffs(client, cutOff, cutOffsIn(listed.freezes, workload), reason);

  const warnings = [...lateKeyWarnings(suspect, cutOff), ...unknownKeyWarnings(suspect)];
  requireWholeSearch(gaps, workload, warnings);
  const kind = 'workload';
  const { log } = await client.admin('Unfreeze', { kind, subject: workload, reason, since: cutOff.time });
  warnings.push(
    ...new Set(gaps.map((gap) => `keys that were used only in a gap are not frozen: ${gapText(gap)}`)),
  );
  return { kind, subject: workload, log, warnings, cutOff, frozenCredentials };
}

function frozenSince({ freezes }: ListFreezesResponse__Output, workload: string): string {
  const freeze = freezes.find(({ kind, subject }) => kind === 'workload' && subject === workload);
  if (freeze !== undefined) return freeze.since;
  throw new CliError(EXIT.failed, `workload ${printable(workload)} is not frozen`, {
    advice: `first run ${lastmile`freeze workload ${workload} --reason '…'`}`,
  });
}

function unfrozenAmong(seen: readonly SeenCredential[], { freezes }: ListFreezesResponse__Output): string[] {
  const credentials = freezes.filter(({ kind }) => kind === 'credential');
  const frozen = new Set(credentials.flatMap(({ subject, credentialKeys }) => [subject, ...credentialKeys]));
  return seen.map(({ digest }) => digest).filter((digest) => !frozen.has(digest));
}

async function freezeCredentials(
  client: Sources['client'],
  digests: readonly string[],
  reason: string,
): Promise<void> {
  const freeze = (subject: string) =>
    client.admin('Freeze', { kind: 'credential', subject, reason, skipKeySearch: true });
  for (let start = 0; start < digests.length; start += BATCH) {
    await Promise.all(digests.slice(start, start + BATCH).map(freeze));
  }
}

/** The logs cannot tell the owner's new key from one that the thief obtained during the freeze. */
function lateKeyWarnings(suspect: readonly SeenCredential[], { workload, time }: CutOff): string[] {
  return suspect
    .filter(({ type, firstAt }) => type === 'key' && firstAt > time)
    .map(({ digest, firstAt }) => {
      const unfreeze = lastmile`unfreeze credential ${digest} --reason '…'`;
      const admit = lastmile`unfreeze cut-off ${workload} --admit ${digest} --reason '…'`;
      return `the key ${digest} was first used at ${firstAt}, after the freeze, and is frozen too. If the owner confirms that it is their new key, run ${unfreeze} and ${admit}`;
    });
}

function unknownKeyWarnings(suspect: readonly SeenCredential[]): string[] {
  const count = suspect.filter(({ type }) => type === 'fingerprint').length;
  if (count === 0) return [];
  return [
    `the logs record no public key for ${count} of the credentials, so a later certificate for such a key still works: give their files to ${lastmile`freeze credential FILE --reason '…'`}`,
  ];
}

/** A gap that an administrator has accepted does not keep the workload frozen. */
function requireWholeSearch(gaps: readonly Gap[], workload: string, warnings: readonly string[]): void {
  const { status, blocking } = verdictOf(gaps, 'listing');
  if (status !== 'incomplete') return;
  const advice = [
    'the cut-off is stored, and the keys that were found are frozen',
    'repeat the command when every broker responds, with --also DIR for each other log',
    ...(gaps.some(({ cause }) => cause === 'pruned') ? [`to include archived entries, ${SET_ARCHIVE}`] : []),
    ...acceptAdvice(gaps),
    `to do without the entries, ${lastmile`unfreeze workload ${workload} --reason '…'`} lifts the freeze and keeps the cut-off; a key that only they show then works with a later certificate`,
    ...warnings,
  ];
  throw new CliError(
    EXIT.incomplete,
    `workload ${printable(workload)} stays frozen, because the search for its keys is incomplete: ${messagesOf(blocking).join('; ')}`,
    { advice },
  );
}
