/** Verifies the approval that an audit entry used, from the audit log and the policy alone. */

import { createHash } from 'node:crypto';
import { compileLoadedPolicy } from '../../../../../policy/decide/compile.ts';
import { quorumOfRule } from '../../../../../policy/decide/rule-quorum.ts';
import { loadPolicy } from '../../../../../policy/load/load.ts';
import { PolicyError } from '../../../../../policy/source/source-issue.ts';
import {
  type CheckedUse,
  type CheckedVote,
  type HistoricalPolicy,
  type ProvenEntry,
  verifyApprovalUse,
} from '../../../../approvals/audit/logged-use.ts';
import { citedApproval, countingPolicy } from '../../../../approvals/audit/used-approval.ts';
import { type Manifest, ManifestError, parseManifest } from '../../../../approvals/request/manifest.ts';
import { lastmile } from '../../../../base/command-hint.ts';
import type { ControlClient } from '../../../../client/control-client.ts';
import { LastmileError } from '../../../../client/transport/errors.ts';
import { CliError, EXIT } from '../../../../common/errors/cli-error.ts';
import { printable } from '../../../shared/output.ts';
import { readStoredPolicy } from '../../../shared/stored-policy.ts';

export interface ApprovalSources {
  readonly origin: string;
  /** Returns an entry whose inclusion in the log has been verified. */
  entry(leafIndex: number): Promise<ProvenEntry>;
  policy(hash: string): Promise<Uint8Array | undefined>;
  evidence(digest: string): Promise<Uint8Array | undefined>;
}

/** Returns undefined if the entry cites no approval. @throws CliError */
export async function verifyEntryApproval(
  use: ProvenEntry,
  sources: ApprovalSources,
): Promise<CheckedUse | undefined> {
  const cited = citedApproval(use.entry);
  if (cited === undefined) return undefined;
  const votes: ProvenEntry[] = [];
  for (const leaf of cited.votes) votes.push(await sources.entry(leaf));
  const opened = cited.opened === undefined ? undefined : await sources.entry(cited.opened);
  const hash = countingPolicy(cited, use.entry);
  const bytes = hash === undefined ? undefined : await sources.policy(hash);
  const policy = bytes === undefined ? undefined : policyOf(bytes, hash!);
  const list = cited.manifest === undefined ? undefined : await sources.evidence(cited.manifest);
  const manifest = list && manifestOf(list);
  const checked = await verifyApprovalUse({ use, origin: sources.origin, votes, opened, policy, manifest });
  return manifest ? { ...checked, file: manifest.names[(cited.use ?? 0) - 1] } : checked;
}

function manifestOf(list: Uint8Array): Manifest {
  try {
    return parseManifest(list);
  } catch (error) {
    throw error instanceof ManifestError ? new CliError(EXIT.unverified, error.message) : error;
  }
}

const compiled = new WeakMap<Uint8Array, HistoricalPolicy | undefined>();

/** Caches the compiled policy, because many entries in a bundle share one. */
function policyOf(bytes: Uint8Array, hash: string): HistoricalPolicy | undefined {
  if (compiled.get(bytes)?.policy.hash !== hash) compiled.set(bytes, readPolicy(bytes, hash));
  return compiled.get(bytes);
}

/** @throws CliError if `bytes` is not the policy under which the votes were counted */
function readPolicy(bytes: Uint8Array, hash: string): HistoricalPolicy | undefined {
  const digest = `sha256:${createHash('sha256').update(bytes).digest('hex')}`;
  if (digest !== hash)
    throw new CliError(
      EXIT.unverified,
      `the policy has the hash ${digest}, but the votes were counted under ${hash}`,
    );
  const loaded = loadPolicy(bytes, { file: hash, isInForce: true });
  try {
    return { policy: compileLoadedPolicy(loaded, hash), quorumOf: (rule) => quorumOfRule(loaded, rule) };
  } catch (error) {
    // This version no longer accepts the old policy, so treat it as unavailable.
    if (error instanceof PolicyError) return undefined;
    throw error;
  }
}

/** Fetches a stored policy from the broker. Returns undefined if the broker lacks it or the caller may not read it. */
export function fetchStoredPolicy(
  client: ControlClient,
  policyHash: string,
): Promise<Uint8Array | undefined> {
  return contentIfAvailable(readStoredPolicy(client, policyHash));
}

export async function contentIfAvailable(
  response: Promise<{ readonly content: Uint8Array } | undefined>,
): Promise<Uint8Array | undefined> {
  try {
    return (await response)?.content;
  } catch (error) {
    if (
      error instanceof LastmileError &&
      (error.reason === 'POLICY_DENIED' || error.reason === 'REQUEST_INVALID')
    )
      return undefined;
    throw error;
  }
}

export function formatApprovalCheck({
  votes,
  problems,
  untold,
  unrecorded,
  askedAt,
  file,
  bound = {},
}: CheckedUse): string {
  return [
    ...votes.map(voteLine),
    ...(file === undefined ? [] : [`the approved list names it ${printable(file)}\n`]),
    ...Object.entries(bound).map(([name, value]) => `bound to ${printable(`${name} = ${value}`)}\n`),
    ...(askedAt === undefined
      ? []
      : [`requested at ${printable(askedAt)}: only this log attests that it belongs to the same cluster\n`]),
    ...problems.map((problem) => `the approval does not cover this: ${printable(problem)}\n`),
    ...(untold.length === 0 ? [] : [`could not be checked: ${printable(untold.join('; '))}\n`]),
    ...(unrecorded === undefined
      ? []
      : [
          `not checked, because the release that wrote this entry did not record it: ${unrecorded.join('; ')}\n`,
        ]),
  ].join('');
}

function voteLine({ leafIndex, approver, method, page, copiedFrom, seat, problem }: CheckedVote): string {
  const role = seat === undefined ? '' : ` for ${printable(seat.join(' or '))}`;
  const copied =
    copiedFrom && `, recorded as a copy of entry ${copiedFrom.leafIndex} of ${printable(copiedFrom.origin)}`;
  const by = `${printable(approver)} (${printable(method)}${page === undefined ? '' : ` at ${printable(page)}`}, entry ${leafIndex}${copied ?? ''})`;
  return problem === undefined
    ? `approved by ${by}${role}: the signature verifies\n`
    : `approval of ${by} ${printable(problem)}\n`;
}

/** @throws CliError with exit code 4 if a check failed, or 5 if a check could not be run */
export function requireValidApproval({ votes, problems, untold }: CheckedUse): void {
  if (problems.length > 0 || votes.some(({ problem }) => problem !== undefined))
    throw new CliError(
      EXIT.unverified,
      'the approval that this entry cites does not authorise its operation',
    );
  if (untold.length > 0)
    throw new CliError(EXIT.incomplete, `the approval could not be fully checked: ${untold.join('; ')}`, {
      advice: untold.includes('who was enrolled then')
        ? `ask an operator for the policy that the entry names (${lastmile`policy show --hash HASH --out FILE`}), and pass it with --policy FILE`
        : 'earlier versions recorded fewer details, and a list of files needs access to `audit evidence`; all other checks passed',
    });
}
