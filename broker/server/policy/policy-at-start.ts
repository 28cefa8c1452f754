/** Decides which policy a standalone broker starts with, and whether it may. `config check` asks the same functions. */

import { undoesAny } from '../../../policy/diff/undone-changes.ts';
import { readPolicyChange } from '../../../policy/load/change.ts';
import { PolicyError } from '../../../policy/source/source-issue.ts';
import type { KnownPolicy } from '../../state/tables/policy-rows.ts';
import type { LoggedPolicy } from './activations.ts';
import { type ChangeContext, changeToRead } from './change-context.ts';
import { type PolicyHistoryStore, policyHash, readPolicyFile } from './history.ts';
import { NO_OVERLAPS, type OverlapMark } from './overlap-mark.ts';
import { profileFindings } from './profile-check.ts';
import { type PolicyReadResult, readPolicy } from './reader.ts';
import { nothingToServeError } from './recovery-hold.ts';

interface StartContext extends ChangeContext {
  readonly history: Pick<PolicyHistoryStore, 'read'>;
}

interface StartingChange extends Partial<Pick<PolicyReadResult, 'differences' | 'counts' | 'weakened'>> {
  readonly mark: OverlapMark;
}

/** Checks a policy file as a change of the last active policy, if it is one. @throws PolicyError */
export async function checkAtStart(
  context: StartContext,
  bytes: Uint8Array,
  last: LoggedPolicy | undefined,
): Promise<StartingChange> {
  if (last?.hash === policyHash(bytes)) return { mark: last.lastingOverlaps };
  const stored = last && (await context.history.read(last.hash));
  const change = changeToRead(context, bytes, stored, last?.hash ?? '');
  if (last === undefined && !change.wasActive) {
    // There is nothing to compare, so a first start needs no reader thread.
    const { loaded, composed } = readPolicyChange(bytes, undefined, change.options);
    const { issues } = loaded.issues.length > 0 ? loaded : await profileFindings(composed, loaded, undefined);
    if (issues.length > 0) throw new PolicyError(issues);
    return { mark: NO_OVERLAPS };
  }
  const read = context.readPolicy ?? readPolicy;
  const reading = await read({ ...change, lastingOverlaps: last?.lastingOverlaps });
  if (reading.loaded.issues.length > 0) throw new PolicyError(reading.loaded.issues);
  const { differences, counts, weakened } = reading;
  return { differences, counts, weakened, mark: reading.lastingOverlaps };
}

type HoldContext = Pick<StartContext, 'file' | 'history' | 'hold'>;

/** Returns the policy file, or the stored policy if the file is held back or outdated. @throws StateError */
export async function fileUnlessHeld(context: HoldContext, active = ''): Promise<Uint8Array> {
  const { file, history, hold } = context;
  const bytes = await readPolicyFile(file);
  const stored = await history.read(active);
  if (hold.holds(policyHash(bytes), active)) {
    if (stored === undefined) throw nothingToServeError(file, hold.latest(active));
    return stored;
  }
  const origins = await readStaleOrigins(context, policyHash(bytes), active);
  if (stored === undefined || origins.length === 0) return bytes;
  return undoesAny(bytes, stored, origins) ? stored : bytes;
}

/** Returns the stored texts of `RecoveryHold.staleOrigins`. */
export async function readStaleOrigins(
  { history, hold }: HoldContext,
  file: string,
  active: string,
): Promise<Uint8Array[]> {
  const texts = await Promise.all(hold.staleOrigins(file, active).map((hash) => history.read(hash)));
  return texts.filter((text) => text !== undefined);
}

/** A restored state lacks a policy that is newer than its backup. The file stands in only if it has that very text. */
export async function keepIfLost(
  { file, history }: { readonly file: string; readonly history: PolicyHistoryStore },
  last: KnownPolicy | undefined,
): Promise<void> {
  if (!last?.isGoverned) return;
  const { hash } = last;
  if ((await history.list()).has(hash)) return;
  const bytes = await readPolicyFile(file).catch(() => undefined);
  if (bytes !== undefined && policyHash(bytes) === hash) await history.keep(bytes);
}
