/** Words the steps after the theft of an encryption key's version. `keys/exposed-versions.ts` explains why they are needed. */

import { lastmileLine } from '../../base/command-hint.ts';
import { commandStep, type Text } from '../../common/advice.ts';
import type { TheftRecovery__Output as Recovery } from '../../proto/gen/lastmile/v1/TheftRecovery.ts';
import { list, paragraph } from './layout.ts';

const CACHES = 'Restart every service that caches data keys of this key';
const PERMANENT =
  'No step undoes this: the thief can read the copies that they already have, and a value that they forge before its conversion is converted like a genuine one.';

/** Returns the steps for each key, by its latest response. @param reason the `--reason` of each command */
export function recoveryText(
  responses: readonly { readonly recovery?: Recovery | null }[],
  reason = '…',
): string {
  const recoveries = responses.flatMap(({ recovery }) => recovery ?? []);
  const latest = new Map(recoveries.map((recovery) => [recovery.key, recovery]));
  return [...latest.values()].map((recovery) => `\n${textOf(recovery, reason)}`).join('');
}

function textOf(recovery: Recovery, reason: string): string {
  const { key, safeVersion, minDecryptVersion } = recovery;
  const title = paragraph(
    '',
    `The thief may know data keys under any version of ${key} below ${safeVersion}, because a rewrap keeps the data key. To recover, in this order:`,
  ).trimEnd();
  if (minDecryptVersion >= safeVersion) return list(title, withdrawalSteps(recovery, reason));
  const steps = [
    ...rotationSteps(recovery, reason),
    ...conversionSteps(recovery, reason),
    commandStep(
      'Stop the old versions from decrypting. Until then, the thief can forge values behind their headers',
      lastmileLine`keys min-decrypt-version ${key}@${safeVersion} --reason ${reason}`,
    ),
    ...withdrawalSteps(recovery, reason),
    `${CACHES} again, because a cached data key still opens forgeries.`,
  ];
  return list(title, steps) + paragraph('', PERMANENT);
}

/** Afterwards, only safe versions encrypt. */
function rotationSteps({ key, exposed, preparedVersion, needsRotation }: Recovery, reason: string): Text[] {
  const steps: Text[] = [];
  if (preparedVersion !== 0) {
    const command = lastmileLine`keys activate ${key}@${preparedVersion} --reason ${reason}`;
    steps.push(commandStep('Activate the prepared version', command));
  }
  if (needsRotation) {
    const command = lastmileLine`keys rotate ${key} --overlap 0 --keep 0 --no-wait --reason ${reason}`;
    return [...steps, commandStep('Change to a version that never wrapped a known data key', command)];
  }
  for (const { version } of exposed.filter(({ state }) => state === 'active')) {
    const command = lastmileLine`keys deactivate ${key}@${version} --reason ${reason}`;
    steps.push(commandStep(`Stop version ${version} from encrypting`, command));
  }
  return steps;
}

function conversionSteps(recovery: Recovery, reason: string): Text[] {
  const { key } = recovery;
  const inUse = versionsInUse(recovery);
  return [
    ...inUse
      .filter(({ state }) => state === 'compromised')
      .map(({ version }) =>
        commandStep(
          `If data is still stored under version ${version}, let it decrypt meanwhile`,
          lastmileLine`keys resume ${key}@${version} --still-decrypt --reason ${reason}`,
        ),
      ),
    `${CACHES}, so that it seals under the new version. For an RSA key, give senders the new public key.`,
    "End the thief's access to your storage, and restore whatever changed unexpectedly.",
    'Let the workload that owns the data use re-encrypt, decrypt and generate-data-key, and add its --as PROFILE to the next two commands.',
    commandStep(
      'Replace the data key of every file, also in backups',
      lastmileLine`re-encrypt DIRECTORY --key ${key} --new-data-key`,
    ),
    commandStep(
      'Do the same for every row, from standard input, and store the rows that this prints',
      lastmileLine`re-encrypt --records --key ${key} --new-data-key`,
    ),
    'Have each program that wraps its own keys create new ones, because a rewrap keeps them. This includes GenerateDataKey, Transit, Tink, sops, OpenTofu and Kubernetes.',
    ...inUse.map(({ version }) =>
      commandStep(
        `Check that version ${version} counts only deleted data and shared data keys`,
        lastmileLine`keys outstanding ${key}@${version}`,
      ),
    ),
  ];
}

/** Lowering the minimum later, for a backup, must not bring a stolen version back. */
function withdrawalSteps({ key, exposed }: Recovery, reason: string): Text[] {
  return exposed
    .filter(({ state }) => state === 'compromised-decrypts' || state === 'compromised')
    .map(({ version, state }) =>
      commandStep(
        state === 'compromised'
          ? `If you resumed version ${version}, disable it again`
          : `Disable the stolen version ${version}`,
        lastmileLine`keys compromise ${key}@${version} --reason ${reason}`,
      ),
    );
}

/** Returns the exposed versions under which readable data may be stored. */
function versionsInUse({ exposed, minDecryptVersion }: Recovery): Recovery['exposed'] {
  return exposed.filter(({ version, state }) => version >= minDecryptVersion && state !== 'pre-activation');
}
