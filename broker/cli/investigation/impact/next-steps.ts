/** Lists the remediation steps that the audit log does not show as done, most urgent first. */

import { commandName, lastmile } from '../../../common/command-hint.ts';
import { needsWithdrawal } from '../../../incident/impact/affected-keys.ts';
import type { Assessment } from '../../../incident/impact/assessment.ts';
import { restrictionsText } from '../../../incident/impact/enforcement.ts';
import { holdsCredentials } from '../../../incident/impact/recovery.ts';
import type {
  Activity,
  AffectedKey,
  Login,
  SuspectReport,
  UnfrozenCredential,
} from '../../../incident/impact/report.ts';
import { ARCHIVE_HINT } from '../query/gap-output.ts';
import { recordSteps } from './record-harm.ts';
import { trustSteps } from './remaining-trust.ts';

/** Returns attempted administrative changes. Each is counted by its `begun` entry, except freezes, which have none. */
export function changesIn({ activity }: Assessment): Activity[] {
  return activity.filter(({ kind, outcome }) =>
    kind === 'freeze' ? outcome !== 'refused' : kind !== 'key-use' && outcome === 'unknown',
  );
}

export function mustBeWithdrawn({ harm, standing }: AffectedKey): boolean {
  return needsWithdrawal(harm) && standing !== 'withdrawn';
}

/** True unless the item is frozen, or its freeze was lifted after it became safe again. A key is withdrawn instead. */
export function isOpen(suspect: SuspectReport): boolean {
  const { kind, frozen, recovery, wasUnfrozen, isKeyUsable } = suspect;
  if (kind === 'key' || frozen || recovery) return false;
  return holdsCredentials(suspect) || !wasUnfrozen || isKeyUsable === true;
}

/** True if the version needs a successor before it is withdrawn. The log key has its own procedure. */
export function mustBeRotated(affected: AffectedKey): boolean {
  if (!mustBeWithdrawn(affected) || affected.isLogKey) return false;
  return affected.successor === undefined && affected.standing !== 'retired';
}

/** @param rotating the keys whose rotation is under way */
export function nextSteps(assessment: Assessment, rotating: readonly string[] = []): string[] {
  const { suspects, keys, logins, isPruned, gaps, uses } = assessment;
  const { dataKeys, decrypted, certificates, sshCertificates, jwts } = assessment;
  // Freezing an issuer stops many workloads, so recommend it only if a key was used.
  const open = suspects.filter((one) => isOpen(one) && (one.kind !== 'issuer' || one.uses > 0));
  const isAllWithdrawn = keys.length > 0 && keys.every(({ standing }) => standing === 'withdrawn');
  const steps = [
    ...enforcementSteps(assessment),
    ...suspects
      .filter(isOpen)
      .flatMap(({ unfrozenClaims = [] }) => unfrozenClaims)
      .map((claim) => `Block every caller with this claim: ${lastmile`freeze claim ${claim} --reason '…'`}`),
    ...open.map(containment),
    ...addressSteps(assessment),
    ...logins.map(loginStep),
    ...suspects.flatMap(credentialSteps),
    changesIn(assessment).length > 0 &&
      'Review and undo each change. This report omits operations that the changes enabled for other callers. --entries FILE has the details.',
    isPruned && gaps.length > 0 && `For pruned entries: ${ARCHIVE_HINT}`,
    dataKeys.count + dataKeys.untraced > 0 &&
      'Re-encrypt the data under each leaked data key with a new data key. Rotating the key or rewrapping the data key does not help.',
    certificates.count + certificates.unexamined > 0 &&
      `Revoke the certificates: ${lastmile`certificates revoke --serial SERIAL --reason '…'`}`,
    sshCertificates.count + sshCertificates.unexamined > 0 &&
      "Revoke the SSH certificates: put their serials in a revocation list (`ssh-keygen -k`), and install it as sshd's RevokedKeys or ssh's RevokedHostKeys.",
    (jwts.count > 0 || (jwts.unexamined > 0 && !isAllWithdrawn)) &&
      `JWTs are valid until they expire. To invalidate them sooner, rotate their key and use ${commandName('keys compromise')}.`,
    ...keys.filter(mustBeWithdrawn).flatMap((one) => replacement(one, rotating)),
    ...trustSteps(keys),
    ...recordSteps(assessment),
    decrypted.count + dataKeys.generated > 0 &&
      'Notify the data owners: plaintexts or data keys are exposed, which no rotation undoes.',
    uses > 0 &&
      `Preserve the evidence: --entries FILE writes every affected entry, and ${commandName('audit show')} proves one.`,
    ...suspects.map(unfreezeStep),
  ];
  return [...new Set(steps.filter((step) => typeof step === 'string'))];
}

function enforcementSteps({ unenforced }: Assessment): string[] {
  return [...Map.groupBy(unenforced, ({ member }) => member)].map(([member, lacking]) => {
    const address = lacking[0]?.address;
    const option = address === undefined ? '' : `, with --control ${address}`;
    return `Repeat ${restrictionsText(lacking)} at ${member}${option}, or stop that broker. Then find out why it is behind: ${lastmile`status --all`}`;
  });
}

function loginStep({ status, isCa, isRevocable, workload, serial, expiresAt }: Login): string | undefined {
  if (status !== 'valid' && status !== 'suspended') return undefined;
  if (isCa) {
    const first = isRevocable ? '' : 'An older broker accepts revoked CAs, so upgrade or stop it. ';
    return `${first}Unless its key is safe, revoke the subordinate CA, which ends every certificate under it, and remove it from any trust bundle: ${lastmile`certificates revoke --serial ${serial} --reason '…'`}`;
  }
  if (isRevocable)
    return `End the login of ${workload} permanently: ${lastmile`certificates revoke --serial ${serial} --reason '…'`}`;
  return `An older broker accepts revoked logins, so keep this name frozen until ${expiresAt}: ${lastmile`freeze workload ${workload} --reason '…'`}`;
}

/** An address cannot be frozen, so the response goes through the workloads whose credentials it had. */
function addressSteps({ suspects, activity, since }: Assessment): string[] {
  if (!suspects.some(({ kind }) => kind === 'peer')) return [];
  const named = new Set(suspects.map(({ name }) => name));
  const callers = new Set(activity.map(({ workload }) => workload).filter((id) => id.startsWith('spiffe:')));
  return [...callers.difference(named)].map((workload) => {
    const command =
      since === undefined
        ? lastmile`audit impact --workload ${workload}`
        : lastmile`audit impact --workload ${workload} --since ${since}`;
    return `An address cannot be frozen. Contain the workload that it called as: ${command}`;
  });
}

/** A workload that is not frozen gets this step together with its freeze, unless freezing credentials is enough. */
function unfreezeStep(suspect: SuspectReport): string | undefined {
  const { kind, name, frozen, recovery, wasUnfrozen } = suspect;
  if (kind !== 'workload' || recovery || (wasUnfrozen && !frozen)) return undefined;
  return `Fix the leak and revoke the credentials at their issuer. Then lift the freeze: ${lastmile`unfreeze workload ${name} --new-credentials --reason '…'`}`;
}

function credentialSteps(suspect: SuspectReport): string[] {
  const { kind, name, frozen, isKeyUsable, wasUnfrozen, unfrozenCredentials } = suspect;
  if (unfrozenCredentials === undefined) return [];
  // `unfreeze --new-credentials` freezes a workload's credentials, but an administrator's cannot wait for that.
  const isDue = frozen ? kind !== 'workload' || suspect.isRoleUnknown : wasUnfrozen;
  if (!isDue && !isKeyUsable) return [];
  const { count, listed } = unfrozenCredentials;
  if (kind === 'credential' && count === 0)
    return [
      `The key of ${name} is unknown, or a broker is too old to freeze it. Upgrade every broker, then give the certificate file to ${commandName('freeze credential')}. Until then, freeze its workload.`,
    ];
  const steps = listed.map((one) => `${reasonToFreeze(suspect)}: ${freezeCommand(one)}`);
  if (count > listed.length)
    steps.push(
      `${name} has ${count - listed.length} more credentials to freeze: run ${commandName('audit impact')} with a higher --limit.`,
    );
  return steps;
}

function reasonToFreeze({ kind, frozen, isKeyUsable }: SuspectReport): string {
  if (kind === 'credential') return 'Freeze the credential and its key';
  if (isKeyUsable)
    return 'An administrator can unfreeze their own name. Make sure that one has a safe key, then freeze this one';
  if (!frozen) {
    return `The ${kind} is no longer frozen. Unless this credential is safe or has expired, freeze it`;
  }
  return `Before you unfreeze the ${kind}, freeze its credential`;
}

/** Names the key too, because a freeze of a delegated credential does not include it. */
function freezeCommand({ digest, key = digest }: UnfrozenCredential): string {
  if (key === digest) return lastmile`freeze credential ${digest} --reason '…'`;
  return lastmile`freeze credential ${digest} ${key} --reason '…'`;
}

function containment(suspect: SuspectReport): string | undefined {
  const { kind, name, unfrozenClaims, unfrozenCredentials, wasUnfrozen } = suspect;
  const again = wasUnfrozen ? ' again, unless only its owner has its newer credentials' : '';
  switch (kind) {
    case 'key':
    case 'peer':
      return undefined;
    case 'ca':
      return 'If the CA is still trusted, remove it from the trust bundle; for an intermediate, replace its root.';
    case 'firmware':
    case 'module':
      return `If a token still has this ${kind}, update it before any key is rotated.`;
    case 'generation':
      return `If this software still runs, replace it: ${commandName('upgrade')}`;
    case 'issuer':
      if (unfrozenClaims !== undefined)
        return `If ${name} itself is breached, block all of its workloads: ${lastmile`freeze issuer ${name} --reason '…'`}`;
      return `Fix the breach at ${name}. Until then, block all of its workloads: ${lastmile`freeze issuer ${name} --reason '…'`}`;
    case 'workload':
      return `Freeze the workload${again}: ${lastmile`freeze workload ${name} --reason '…'`}`;
    case 'credential':
      if (unfrozenCredentials?.listed.some(({ digest }) => digest === name)) return undefined;
      return `Freeze the credential: ${lastmile`freeze credential ${name} --reason '…'`}`;
    case 'approver':
      return `Freeze the approver: ${lastmile`freeze approver ${name} --reason '…'`}`;
    case 'rule':
      return `Freeze the rule: ${lastmile`freeze rule ${name} --reason '…'`}`;
    case 'subject':
      return `Freeze the subject${again}: ${lastmile`freeze subject ${name} --reason '…'`}`;
    case 'token':
      return `Freeze the token, and replace it before you rotate any key, or the new version will be created on it: ${lastmile`freeze token ${name} --reason '…'`}`;
    default:
      return kind satisfies never;
  }
}

function replacement(affected: AffectedKey, rotating: readonly string[]): string[] {
  const { key, version, standing, ciphertexts, isSecp256k1, isLogKey } = affected;
  const id = `${key}@${version}`;
  if (isLogKey) {
    return standing === 'in-use'
      ? [
          `Replace the log's key immediately, on an unaffected token (docs/runbooks/log-key-lost.md): ${lastmile`audit rotate-key --token OTHER --overlap 0 --no-wait --reason '…'`}`,
        ]
      : [];
  }
  const steps = [];
  if (isSecp256k1)
    steps.push(
      `If ${id} controls funds, move them to another key first. A withdrawn version never signs again.`,
    );
  if (mustBeRotated(affected) && !rotating.includes(key)) {
    steps.push(`Rotate ${key}: ${lastmile`keys rotate ${key} --reason '…'`}`);
  }
  steps.push(
    ciphertexts > 0
      ? `Withdraw ${id}, keeping its data readable: ${lastmile`keys compromise ${id} --still-decrypt --reason '…'`}`
      : `Withdraw ${id}, so that the broker stops using and accepting it: ${lastmile`keys compromise ${id} --reason '…'`}`,
  );
  return steps;
}
