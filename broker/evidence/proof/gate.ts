/**
 * Decides offline whether approvers approved a signed file.
 *
 * Whoever has the PIN has the signing key and the log key, and can write every entry and receipt of a proof. Only the
 * votes are beyond their reach. So the gate compares the document that the votes sign directly with the trust file and
 * with the file's own digest, and never through an entry.
 */

import { z } from 'zod';
import { isSignatureAlgorithm } from '../../../hsm-adapters/algorithms.ts';
import { matchesPattern, spiffeIdSegments } from '../../../policy/rule/pattern.ts';
import { spiffeIdOrUndefined } from '../../../policy/rule/scope.ts';
import { type CheckedVote, type ProvenEntry, verifyApprovalUse } from '../../approvals/audit/logged-use.ts';
import { citedApproval } from '../../approvals/audit/used-approval.ts';
import {
  ActError,
  type ApprovalRequest,
  asApprovalRequest,
} from '../../approvals/request/approval-request.ts';
import { type Manifest, ManifestError, parseManifest } from '../../approvals/request/manifest.ts';
import { membersOf } from '../../audit/tlog/bundle/references.ts';
import { TlogError } from '../../audit/tlog/hash.ts';
import type { ByteSource } from '../../client/envelope/byte-source.ts';
import { sha256Text } from '../../keys/algorithms.ts';
import { type EntryOfLog, GateCache } from './gate-cache.ts';
import { fileNeeded, type GivenDigest } from './given-digest.ts';
import type { LoggedEntry, Proof } from './proof-file.ts';
import { type SignedFile, verifySignedFile } from './signed-file.ts';
import type { Trust } from './trust-file.ts';

export class GateRefusal extends Error {
  override readonly name = 'GateRefusal';
}

export interface Release {
  readonly file: ByteSource | GivenDigest;
  readonly signature: Uint8Array;
  readonly proof: Proof;
  /** Names and values of the claims that the approvers must have signed. */
  readonly claims: readonly (readonly [string, string])[];
}

interface Entries {
  readonly use: EntryOfLog;
  readonly opened: EntryOfLog;
  readonly votes: readonly EntryOfLog[];
}

export interface ApprovedFile {
  readonly request: ApprovalRequest;
  readonly file: SignedFile;
  readonly manifest: Manifest | undefined;
  /** The file's names in the approved checksum list, if there is one. */
  readonly names: readonly string[];
  readonly votes: readonly CheckedVote[];
  /** Only the log key vouches for this. */
  readonly use: EntryOfLog;
}

const text = z.string();
const voteDetail = z.object({
  approver: text,
  key: z.object({ method: text, publicKey: text }),
  signature: z.union([
    z.object({ method: z.enum(['sshsig', 'jws']), signature: text }),
    z.object({
      method: z.literal('webauthn'),
      signature: text,
      authenticatorData: text,
      clientDataJson: text,
    }),
  ]),
});

const caches = new WeakMap<Trust, GateCache>();

/** @throws GateRefusal, or CliError with exit code 2 if a digest is not enough to decide */
export async function checkRelease(release: Release, trust: Trust): Promise<ApprovedFile> {
  const cache = caches.getOrInsertComputed(trust, () => new GateCache(trust));
  const entries = provenEntries(release.proof, cache);
  const request = requestIn(entries.opened);
  checkPins(request, trust);
  checkClaims(request, release.claims);
  const file = await checkSignature(release, request, trust);
  const manifest = approvedManifest(request, release.proof, cache);
  const names = manifest === undefined ? [] : namesIn(manifest, file);
  if (names.length === 0 && !isContentOf(request, file)) throw otherContent(request, release.proof, file);
  checkUse(entries.use, file);
  const votes = await checkVotes(entries, manifest, cache);
  for (const vote of votes) checkPasskey(vote, trust);
  return { request, file, manifest, names, votes, use: entries.use };
}

function provenEntries(proof: Proof, cache: GateCache): Entries {
  const use = provenEntry(proof.use, 'the key use', cache);
  if (proof.votes.length === 0) throw new GateRefusal('the proof has no votes');
  if (proof.request === undefined) throw new GateRefusal('the proof has no approval request');
  const opened = provenEntry(proof.request, 'the approval request', cache);
  const votes = proof.votes.map((vote, i) => provenEntry(vote, `vote ${i + 1}`, cache));
  if ([opened, ...votes].some(({ origin }) => origin !== use.origin)) {
    throw new GateRefusal('the entries of the proof are from different audit logs');
  }
  // This also excludes the first format of a use, for which `verifyApprovalUse` checks less.
  if (citedApproval(use.entry)?.opened !== opened.leafIndex) {
    throw new GateRefusal("the key use does not cite the proof's approval request");
  }
  return { use, opened, votes };
}

function provenEntry(logged: LoggedEntry, name: string, cache: GateCache): EntryOfLog {
  try {
    return cache.provenEntry(logged);
  } catch (error) {
    if (error instanceof TlogError) {
      throw new GateRefusal(`the receipt of ${name} is invalid: ${error.message}`);
    }
    if (error instanceof SyntaxError) throw new GateRefusal(`the entry of ${name} is not JSON`);
    throw error;
  }
}

/** `checkVotes` verifies that this is the document that the votes sign. */
function requestIn({ entry }: ProvenEntry): ApprovalRequest {
  try {
    return asApprovalRequest(membersOf(entry['detail'])['act']);
  } catch (error) {
    throw error instanceof ActError ? new GateRefusal(`the proof's request ${error.message}`) : error;
  }
}

function checkPins(request: ApprovalRequest, trust: Trust): void {
  const { content, key, operation, origin, requester } = request;
  if (content.kind === 'any') {
    throw new GateRefusal('the votes name no content: they are a standing grant (`covers: rule`)');
  }
  if (key !== trust.key) throw new GateRefusal(`the votes are for the key \`${key}\`, not \`${trust.key}\``);
  if (operation !== trust.operation) {
    throw new GateRefusal(`the votes are for the operation \`${operation}\`, not \`${trust.operation}\``);
  }
  // The same people may also approve for another deployment, such as staging.
  if (!trust.logKeys.some(({ name }) => name === origin)) {
    throw new GateRefusal(`the votes are for the broker ${origin}, whose log key is not in the trust file`);
  }
  const rule = trust.policy.rules.find(({ id }) => id === request.rule);
  if (rule === undefined) {
    throw new GateRefusal(`the votes are for the rule \`${request.rule}\`, which is not in the trust file`);
  }
  const id = spiffeIdOrUndefined(requester);
  if (id === undefined || !rule.workloads.some((pattern) => matchesPattern(pattern, spiffeIdSegments(id)))) {
    throw new GateRefusal(
      `the votes are for the requester ${requester}, which the trust file does not allow`,
    );
  }
}

function checkClaims({ bound = {} }: ApprovalRequest, claims: Release['claims']): void {
  for (const [name, value] of claims) {
    if (!Object.hasOwn(bound, name)) {
      throw new GateRefusal(`the votes are not bound to the claim \`${name}\``);
    }
    if (bound[name] !== value) {
      throw new GateRefusal(`the votes are for ${name} = ${bound[name]}, not ${value}`);
    }
  }
}

async function checkSignature(
  { file, signature }: Release,
  { algorithm }: ApprovalRequest,
  { publicKeys }: Trust,
): Promise<SignedFile> {
  if (!isSignatureAlgorithm(algorithm)) {
    throw new GateRefusal(`the votes are for \`${algorithm}\`, which is not a signature algorithm`);
  }
  const signed = await verifySignedFile(file, signature, algorithm, publicKeys);
  if (signed !== undefined) return signed;
  const subject = 'digest' in file ? 'digest' : 'file';
  throw new GateRefusal(
    `the signature is not a valid ${algorithm} signature of this ${subject} by a public key of the trust file`,
  );
}

function approvedManifest(
  { content }: ApprovalRequest,
  { manifest }: Proof,
  cache: GateCache,
): Manifest | undefined {
  if (content.kind !== 'manifest') return undefined;
  if (manifest === undefined) throw new GateRefusal('the proof lacks the checksum list that the votes name');
  const { bytes, sha256 } = cache.list(manifest);
  if (sha256 !== content.sha256) {
    throw new GateRefusal("the proof's checksum list is not the one that the votes name");
  }
  try {
    return parseManifest(bytes);
  } catch (error) {
    throw error instanceof ManifestError ? new GateRefusal(error.message) : error;
  }
}

function namesIn(manifest: Manifest, { sha256, digest }: SignedFile): string[] {
  const lines = [sha256 ?? digest, digest].flatMap((one) => manifest.linesOfDigest(one));
  return [...new Set(lines)].sort((a, b) => a - b).flatMap((line) => manifest.names[line - 1] ?? []);
}

function isContentOf({ content }: ApprovalRequest, file: SignedFile): boolean {
  if (content.kind === 'not-shown') return content.sha256 === sha256Text(file.digest);
  if (content.kind !== 'message' && content.kind !== 'attached') return false;
  if (file.sha256 === undefined) return false;
  return content.sha256 === file.sha256.toString('base64url');
}

function otherContent(request: ApprovalRequest, proof: Proof, { sha256 }: SignedFile): Error {
  if (sha256 !== undefined) {
    return new GateRefusal(
      `the votes are for other content than this file (SHA-256 ${sha256.toString('hex')})`,
    );
  }
  if (!votesNameSha256(request, proof)) {
    return new GateRefusal('the votes are for other content than this digest');
  }
  // Only the file shows that two digests are of the same content.
  return fileNeeded(
    `${request.algorithm} needs the file itself here, because the votes name a SHA-256 digest and the signature covers a longer one`,
  );
}

function votesNameSha256({ content }: ApprovalRequest, { manifest = '' }: Proof): boolean {
  if (content.kind === 'manifest') return /^[0-9a-f]{64} /m.test(manifest);
  return content.kind === 'message' || content.kind === 'attached';
}

function checkUse({ entry }: ProvenEntry, file: SignedFile): void {
  if (entry['kind'] !== 'key-use' || entry['decision'] !== 'allow' || entry['performed'] !== 'yes') {
    throw new GateRefusal('the receipt is not for a completed key use');
  }
  if (membersOf(entry['output'])['sha256'] !== file.signatureDigest) {
    throw new GateRefusal('the receipt is for another signature');
  }
}

/** Verifies the approval as an audit bundle's, with the trust file in place of the policy that the entry names. */
async function checkVotes(
  entries: Entries,
  manifest: Manifest | undefined,
  cache: GateCache,
): Promise<readonly CheckedVote[]> {
  for (const [i, { entry }] of entries.votes.entries()) {
    if (!voteDetail.safeParse(entry['detail']).success) throw new GateRefusal(`vote ${i + 1} is malformed`);
  }
  const checked = await verifyApprovalUse({
    ...entries,
    origin: entries.use.origin,
    manifest,
    policy: cache.policyAs(citedApproval(entries.use.entry)?.policy ?? ''),
    verifyVote: cache.verifyVote,
  });
  for (const { approver, problem } of checked.votes) {
    if (problem !== undefined) throw new GateRefusal(`the vote of \`${approver}\` ${problem}`);
  }
  if (checked.problems.length > 0) {
    const problems = checked.problems
      .join('; ')
      .replaceAll(/the (?:policy|rule) at the time/g, 'the trust file');
    throw new GateRefusal(`the key use is not covered by its approval: ${problems}`);
  }
  if (checked.untold.length > 0) {
    throw new GateRefusal(`the proof does not record ${checked.untold.join(', ')}`);
  }
  return checked.votes;
}

/** A passkey signs whatever the page asks for, and the broker serves that page. */
function checkPasskey({ approver, method, page = '' }: CheckedVote, { passkeyOrigins }: Trust): void {
  if (method !== 'webauthn' || passkeyOrigins.includes(page)) return;
  throw new GateRefusal(
    `\`${approver}\` voted with a passkey at ${page}, which is not in the trust file's \`passkeyOrigins\``,
  );
}
