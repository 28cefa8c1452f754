/** Recognises an outdated policy file that has no recorded base, as in a fresh checkout, from the broker's history. */

import { changedPaths, type Settings, settingsIn } from '../../../../policy/diff/undone-changes.ts';
import type { ControlClient } from '../../../client/control-client.ts';
import { LastmileError } from '../../../client/transport/errors.ts';
import type { GetPolicyResponse__Output } from '../../../proto/gen/lastmile/v1/GetPolicyResponse.ts';
import { findStoredPolicy } from '../../broker-files/deployment.ts';

const MAX_ACTIVATIONS = 10;

/** Returns why the file is outdated, or undefined. Proposing the file confirms it. */
export async function outdatedReason(
  client: ControlClient,
  content: Buffer,
  active: GetPolicyResponse__Output,
): Promise<string | undefined> {
  const base = (await findStoredPolicy(client, content))?.base;
  if (base === active.policyHash) return undefined;
  if (base) return 'the policy has changed since the file was proposed';
  return await undoneRemoval(client, content, active.content).catch((error: unknown) => {
    // The role may not allow the history, and a restore may have lost a text.
    if (error instanceof LastmileError) return undefined;
    throw error;
  });
}

/**
 * Goes back through the changes that the file wholly lacks, and looks for a SPIFFE ID that somebody else removed.
 * Callers may revert their own changes, as a pipeline does.
 */
async function undoneRemoval(
  client: ControlClient,
  content: Buffer,
  active: Buffer,
): Promise<string | undefined> {
  const { activations } = await client.admin('ListPolicies', { limit: MAX_ACTIVATIONS });
  const file = settingsIn(content);
  const current = settingsIn(active);
  let later = current;
  const lacked = new Set<string>();
  for (const { before, by, at } of activations) {
    if (before === '') return undefined;
    const earlier = settingsIn((await client.admin('GetPolicy', { policyHash: before })).content);
    // A later change decides what an older file has at its paths.
    const changed = changedPaths(earlier, later).filter((path) => !lacked.has(path));
    if (changed.some((path) => file.get(path) !== earlier.get(path))) return undefined;
    const isByAnother = by !== '' && by !== client.spiffeId;
    const id = changed.map((path) => restoredId(path, file, current)).find((one) => one !== undefined);
    if (isByAnother && id !== undefined) return `it would bring back ${id}, which ${by} removed at ${at}`;
    for (const path of changed) lacked.add(path);
    later = earlier;
  }
  return undefined;
}

function restoredId(path: string, file: Settings, active: Settings): string | undefined {
  const value = file.get(path);
  if (active.has(path) || typeof value !== 'string') return undefined;
  return value.startsWith('spiffe://') ? value : undefined;
}
