/**
 * Lists the remediation steps after a compromise, most urgent first, omitting those that the audit log shows as done.
 */

import { commandName, lastmile } from '../../../common/command-hint.ts';
import type { Activity, AffectedKey, ImpactReport, SuspectReport } from '../../../incident/impact/report.ts';
import { ASK_THE_ARCHIVE } from '../query/asked-log.ts';

/** Returns attempted administrative changes. Each is counted by its `begun` entry, except freezes, which have none. */
export function changesIn({ activity }: ImpactReport): Activity[] {
  return activity.filter(({ kind, outcome }) =>
    kind === 'freeze' ? outcome !== 'refused' : kind !== 'key-use' && outcome === 'unknown',
  );
}

/** @param reports one per log */
export function nextSteps(reports: readonly ImpactReport[]): string[] {
  const suspects = reports.flatMap((report) => report.suspects);
  const keys = reports.flatMap((report) => report.keys);
  const any = (holds: (report: ImpactReport) => boolean): boolean => reports.some(holds);
  // Freezing an issuer stops many workloads, so recommend it only if a key was used.
  const open = suspects.filter((one) => one.frozen === undefined && (one.kind !== 'issuer' || one.uses > 0));
  // Sum over all logs: ciphertexts that any broker created with this version must stay decryptable.
  const ciphertextsOf = ({ key, version }: AffectedKey): number =>
    keys.reduce((sum, one) => sum + (one.key === key && one.version === version ? one.ciphertexts : 0), 0);
  const steps = [
    ...open.map(containment),
    any((report) => changesIn(report).length > 0) &&
      'Review each change, and undo it: what others did by means of it is not in this report. --entries FILE has the details.',
    any(({ prunedBefore, gaps }) => prunedBefore > 0 && gaps.length > 0) &&
      `For what was pruned: ${ASK_THE_ARCHIVE}`,
    any(({ dataKeys }) => dataKeys.count + dataKeys.untraced > 0) &&
      'Encrypt the data of each lost data key under a new one. Rotating the key, or wrapping the data key anew, does not help.',
    any(({ certificates }) => certificates.count + certificates.unexamined > 0) &&
      `Revoke the certificates: ${lastmile`certificates revoke --serial SERIAL --reason '…'`}`,
    any(({ jwts }) => jwts.count + jwts.unexamined > 0) &&
      `JWTs are valid until they expire. To end them sooner, rotate their key and use ${commandName('keys compromise')}.`,
    ...keys.flatMap((key) => replacement({ ...key, ciphertexts: ciphertextsOf(key) })),
    any(({ uses }) => uses > 0) &&
      `Keep the proof: --entries FILE writes every affected entry, and ${commandName('audit show')} proves one.`,
  ];
  return [...new Set(steps.filter((step) => typeof step === 'string'))];
}

function containment({ kind, name }: SuspectReport): string | undefined {
  switch (kind) {
    case 'key':
      return undefined;
    case 'ca':
      return 'If the CA is still trusted, take it out of the trust bundle; for an intermediate, replace its root.';
    case 'firmware':
    case 'module':
      return `If a token still has this ${kind}, update it before any key is rotated.`;
    case 'generation':
      return `If this software still runs, replace it: ${commandName('upgrade')}`;
    case 'issuer':
      return `Close the way in at ${name}. Until then, this stops all of its workloads: ${lastmile`freeze issuer ${name} --reason '…'`}`;
    case 'workload':
      return `Stop the workload: ${lastmile`freeze workload ${name} --reason '…'`}`;
    case 'credential':
      return `Stop the credential: ${lastmile`freeze credential ${name} --reason '…'`}`;
    case 'approver':
      return `Stop the approver: ${lastmile`freeze approver ${name} --reason '…'`}`;
    case 'rule':
      return `Stop the rule: ${lastmile`freeze rule ${name} --reason '…'`}`;
    case 'subject':
      return `Stop the subject: ${lastmile`freeze subject ${name} --reason '…'`}`;
    case 'token':
      return `Stop the token, and replace it before any key is rotated, or the next version is made on it: ${lastmile`freeze token ${name} --reason '…'`}`;
    default:
      return kind satisfies never;
  }
}

function replacement({ key, version, harm, standing, successor, ciphertexts }: AffectedKey): string[] {
  if (harm === 'data-lost' || harm === 'issued') return [];
  const id = `${key}@${version}`;
  if (key.startsWith('lastmile/'))
    return standing === 'in-use'
      ? [
          `Replace the log's key at once, on a token that is not affected (deploy/runbooks/log-key-lost.md): ${lastmile`audit rotate-key --token OTHER --overlap 0 --no-wait --reason '…'`}`,
        ]
      : [];
  const steps = [];
  if (standing !== 'withdrawn') {
    if (successor === undefined && standing !== 'retired')
      steps.push(`Rotate ${key}: ${lastmile`keys rotate ${key} --reason '…'`}`);
    steps.push(
      ciphertexts > 0
        ? `Withdraw ${id}, keeping its data readable: ${lastmile`keys compromise ${id} --still-decrypt --reason '…'`}`
        : `Withdraw ${id}, and with it all that it made, good or not: ${lastmile`keys compromise ${id} --reason '…'`}`,
    );
  }
  return steps;
}
