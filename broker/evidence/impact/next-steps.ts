/** Lists the remediation steps that the audit log does not show as done, most urgent first. */

import { ENCRYPTING, operationsReturning } from '../../../policy/operations.ts';
import { type CommandLine, lastmileLine } from '../../base/command-hint.ts';
import { advice, commandStep, distinctTexts, mention, type Text } from '../../common/advice.ts';
import { WRONG_NETWORK } from '../../incident/anomaly/signals.ts';
import { needsWithdrawal } from '../../incident/impact/affected-keys.ts';
import type { Assessment } from '../../incident/impact/assessment.ts';
import { restrictionsText } from '../../incident/impact/enforcement.ts';
import { holdsCredentials } from '../../incident/impact/recovery.ts';
import type {
  Activity,
  AffectedKey,
  Login,
  SuspectReport,
  UnfrozenCredential,
} from '../../incident/impact/report.ts';
import { ARCHIVE_ADVICE } from '../query/gap-remedies.ts';
import { recordSteps } from './record-harm.ts';
import { recoveryStep } from './recovery-step.ts';
import { trustSteps } from './remaining-trust.ts';

const DECRYPTING: ReadonlySet<string> = operationsReturning('plaintext');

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

/**
 * @param rotating the keys whose rotation is under way
 * @param reason the `--reason` of each command
 */
export function nextSteps(assessment: Assessment, rotating: readonly string[] = [], reason = '…'): Text[] {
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
      .map((claim) =>
        commandStep(
          'Block every caller with this claim',
          lastmileLine`freeze claim ${claim} --reason ${reason}`,
        ),
      ),
    ...open.map((one) => containment(one, reason)),
    ...addressSteps(assessment),
    ...logins.map((one) => loginStep(one, reason)),
    ...suspects.flatMap((one) => credentialSteps(one, reason)),
    changesIn(assessment).length > 0 &&
      'Review and undo each change. This report omits operations that the changes enabled for other callers. --entries FILE has the details.',
    isPruned && gaps.length > 0 && advice`For pruned entries: ${ARCHIVE_ADVICE}`,
    dataKeys.count + dataKeys.untraced > 0 &&
      'Re-encrypt the data under each leaked data key with a new data key. Rotating the key or rewrapping the data key does not help.',
    certificates.count + certificates.unexamined > 0 &&
      commandStep(
        'Revoke the certificates',
        lastmileLine`certificates revoke --serial SERIAL --reason ${reason}`,
      ),
    sshCertificates.count + sshCertificates.unexamined > 0 &&
      "Revoke the SSH certificates: put their serials in a revocation list (`ssh-keygen -k`), and install it as sshd's RevokedKeys or ssh's RevokedHostKeys.",
    (jwts.count > 0 || (jwts.unexamined > 0 && !isAllWithdrawn)) &&
      advice`JWTs are valid until they expire. To invalidate them sooner, rotate their key and use ${mention('keys compromise')}.`,
    ...keys.filter(mustBeWithdrawn).flatMap((one) => replacement(one, rotating, reason)),
    ...recoverySteps(keys),
    ...trustSteps(keys),
    ...recordSteps(assessment),
    decrypted.count + dataKeys.generated > 0 &&
      'Notify the data owners: plaintexts or data keys are exposed, which no rotation undoes.',
    uses > 0 &&
      advice`Preserve the evidence: --entries FILE writes every affected entry, and ${mention('audit show')} proves one.`,
    ...suspects.map((one) => unfreezeStep(one, reason)),
  ];
  return distinctTexts(steps.filter((step) => step !== false && step !== undefined));
}

/** One step for each encryption key, because its recovery covers all its versions. */
function recoverySteps(keys: readonly AffectedKey[]): Text[] {
  const stolen = keys.filter(
    ({ harm, operations }) => needsWithdrawal(harm) && operations.some(isEncryption),
  );
  const versions = new Map(stolen.map(({ key, version }) => [key, version]));
  return [...versions].map(([key, version]) => recoveryStep(key, version));
}

function isEncryption(operation: string): boolean {
  return ENCRYPTING.has(operation) || DECRYPTING.has(operation);
}

function enforcementSteps({ unenforced }: Assessment): Text[] {
  return [...Map.groupBy(unenforced, ({ member }) => member)].map(([member, lacking]) => {
    const address = lacking[0]?.address;
    const option = address === undefined ? '' : `, with --control ${address}`;
    return commandStep(
      `Repeat ${restrictionsText(lacking)} at ${member}${option}, or stop that broker. Then find out why it is behind`,
      lastmileLine`status --all`,
    );
  });
}

function loginStep({ status, isCa, workload, serial }: Login, reason: string): Text | undefined {
  if (status !== 'valid' && status !== 'suspended') return undefined;
  if (isCa) {
    return commandStep(
      'Unless its key is safe, revoke the subordinate CA, which ends every certificate under it, and remove it from any trust bundle',
      lastmileLine`certificates revoke --serial ${serial} --reason ${reason}`,
    );
  }
  return commandStep(
    `End the login of ${workload} permanently`,
    lastmileLine`certificates revoke --serial ${serial} --reason ${reason}`,
  );
}

/** An address cannot be frozen, so the response goes through the workloads whose credentials it had. */
function addressSteps({ suspects, activity, since }: Assessment): Text[] {
  if (!suspects.some(({ kind }) => kind === 'peer')) return [];
  const named = new Set(suspects.map(({ name }) => name));
  const callers = new Set(activity.map(({ workload }) => workload).filter((id) => id.startsWith('spiffe:')));
  return [...callers.difference(named)].map((workload) => {
    const command =
      since === undefined
        ? lastmileLine`audit impact --workload ${workload}`
        : lastmileLine`audit impact --workload ${workload} --since ${since}`;
    if (activity.some((row) => row.workload === workload && row.outcome !== 'refused')) {
      return commandStep('An address cannot be frozen. Contain the workload that it called as', command);
    }
    // If the workload's `networks` already stop the copy, a freeze of the workload would stop only the original.
    return commandStep(
      `Every request from there as ${workload} was refused. If it has a ${WRONG_NETWORK} finding, follow that finding's steps, which keep it running. Otherwise contain it`,
      command,
    );
  });
}

/** A workload that is not frozen gets this step together with its freeze, unless freezing credentials is enough. */
function unfreezeStep(suspect: SuspectReport, reason: string): Text | undefined {
  const { kind, name, frozen, recovery, wasUnfrozen } = suspect;
  if (kind !== 'workload' || recovery || (wasUnfrozen && !frozen)) return undefined;
  return commandStep(
    'Fix the leak and revoke the credentials at their issuer. Then lift the freeze',
    lastmileLine`unfreeze workload ${name} --new-credentials --reason ${reason}`,
  );
}

function credentialSteps(suspect: SuspectReport, reason: string): Text[] {
  const { kind, name, frozen, isKeyUsable, wasUnfrozen, unfrozenCredentials } = suspect;
  if (unfrozenCredentials === undefined) return [];
  // `unfreeze --new-credentials` freezes a workload's credentials, but an administrator's cannot wait for that.
  const isDue = frozen ? kind !== 'workload' || suspect.isRoleUnknown : wasUnfrozen;
  if (!isDue && !isKeyUsable) return [];
  const { count, listed } = unfrozenCredentials;
  if (kind === 'credential' && count === 0) {
    return [
      advice`The key of ${name} is unknown. Give the certificate file to ${mention('freeze credential')}. Until then, freeze its workload.`,
    ];
  }
  const steps: Text[] = listed.map((one) => commandStep(reasonToFreeze(suspect), freezeCommand(one, reason)));
  if (count > listed.length) {
    steps.push(
      advice`${name} has ${String(count - listed.length)} more credentials to freeze: run ${mention('audit impact')} with a higher --limit.`,
    );
  }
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
function freezeCommand({ digest, key = digest }: UnfrozenCredential, reason: string): CommandLine {
  if (key === digest) return lastmileLine`freeze credential ${digest} --reason ${reason}`;
  return lastmileLine`freeze credential ${digest} ${key} --reason ${reason}`;
}

function containment(suspect: SuspectReport, reason: string): Text | undefined {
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
      return advice`If this software still runs, replace it: ${mention('upgrade')}`;
    case 'issuer':
      if (unfrozenClaims !== undefined) {
        return commandStep(
          `If ${name} itself is breached, block all of its workloads`,
          lastmileLine`freeze issuer ${name} --reason ${reason}`,
        );
      }
      return commandStep(
        `Fix the breach at ${name}. Until then, block all of its workloads`,
        lastmileLine`freeze issuer ${name} --reason ${reason}`,
      );
    case 'workload':
      return commandStep(
        `Freeze the workload${again}`,
        lastmileLine`freeze workload ${name} --reason ${reason}`,
      );
    case 'credential':
      if (unfrozenCredentials?.listed.some(({ digest }) => digest === name)) return undefined;
      return commandStep('Freeze the credential', lastmileLine`freeze credential ${name} --reason ${reason}`);
    case 'approver':
      return commandStep('Freeze the approver', lastmileLine`freeze approver ${name} --reason ${reason}`);
    case 'rule':
      return commandStep('Freeze the rule', lastmileLine`freeze rule ${name} --reason ${reason}`);
    case 'subject':
      return commandStep(
        `Freeze the subject${again}`,
        lastmileLine`freeze subject ${name} --reason ${reason}`,
      );
    case 'token':
      return commandStep(
        'Freeze the token, and replace it before you rotate any key, or the new version will be created on it',
        lastmileLine`freeze token ${name} --reason ${reason}`,
      );
    default:
      return kind satisfies never;
  }
}

function replacement(affected: AffectedKey, rotating: readonly string[], reason: string): Text[] {
  const { key, version, standing, ciphertexts, isSecp256k1, isLogKey } = affected;
  const id = `${key}@${version}`;
  if (isLogKey) {
    return standing === 'in-use'
      ? [
          commandStep(
            "Replace the log's key immediately, on an unaffected token (docs/runbooks/log-key-lost.md)",
            lastmileLine`audit rotate-key --token OTHER --overlap 0 --no-wait --reason ${reason}`,
          ),
        ]
      : [];
  }
  const steps: Text[] = [];
  if (isSecp256k1)
    steps.push(
      `If ${id} controls funds, move them to another key first. A withdrawn version never signs again.`,
    );
  if (mustBeRotated(affected) && !rotating.includes(key)) {
    steps.push(commandStep(`Rotate ${key}`, lastmileLine`keys rotate ${key} --reason ${reason}`));
  }
  steps.push(
    ciphertexts > 0
      ? commandStep(
          `Withdraw ${id}, keeping its data readable`,
          lastmileLine`keys compromise ${id} --still-decrypt --reason ${reason}`,
        )
      : commandStep(
          `Withdraw ${id}, so that the broker stops using and accepting it`,
          lastmileLine`keys compromise ${id} --reason ${reason}`,
        ),
  );
  return steps;
}
