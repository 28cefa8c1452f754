/** Builds the files of `lastmile init --production` and lists the remaining setup steps. */

import { join, resolve } from 'node:path';
import { lastmileLine, shellWord } from '../../../base/command-hint.ts';
import type { ClientProfile } from '../../../server/instance/client-profile.ts';
import { InitError } from '../../../server/instance/init-error.ts';
import { withinInstance } from '../../../server/instance/paths.ts';
import type { Files } from '../../shared/write-files.ts';
import { type Platform, placePin } from './platform.ts';
import { handOverSteps } from './shared-user.ts';
import { systemdPlatform } from './systemd.ts';
import { moduleDirectories, type ProductionSettings, productionPolicyYaml } from './templates.ts';

/** The algorithm with which the token can create the log key. */
export type LogKey = 'Ed25519' | 'ES256' | 'none';

/** The name of the administrator's client profile. Operator commands use it when `--as` is omitted. */
const OPERATOR = 'operator';

/** Returns the files that accompany lastmile.yaml. */
export function productionFiles(directory: string, texts: ProductionSettings, platform: Platform): Files {
  const { certificate, key } = administratorFiles(directory);
  const profile: ClientProfile = {
    target: dialAddress(texts.workloads),
    control: dialAddress(texts.control),
    brokerId: texts.brokerId,
    brokerDnsName: texts.dnsName,
    // Relative paths let the administrator copy the profile to a workstation.
    trustBundle: withinInstance(directory, resolve(directory, texts.trustBundle)),
    certificate: withinInstance(directory, certificate),
    key: withinInstance(directory, key),
  };
  return Object.entries({
    'policy.yaml': productionPolicyYaml(texts),
    [`client/${OPERATOR}.json`]: `${JSON.stringify(profile, null, 2)}\n`,
    ...platform.files,
  }).map(([name, text]) => [join(directory, name), text]);
}

/** Also offers the systemd unit, if it can access the chosen paths. */
export function manualPlatform(directory: string, texts: ProductionSettings): Platform {
  const { pin } = texts.token;
  const manual: Platform = {
    files: {},
    placePin: placePin(directory, pin),
    start: manualStart(directory, texts),
    guide: 'docs/guides/harden.md',
  };
  try {
    const { files, start } = systemdPlatform(directory, texts);
    return { ...manual, files, alternative: ['To run the broker under systemd instead:', ...start.slice(1)] };
  } catch (error) {
    if (!(error instanceof InitError)) throw error;
    return { ...manual, alternative: [`There is no systemd drop-in, because ${error.message}.`] };
  }
}

function manualStart(directory: string, texts: ProductionSettings): Platform['start'] {
  const { user, token } = texts;
  const serve = lastmileLine`serve --config ${join(directory, 'lastmile.yaml')}`;
  if (user === undefined) return ['Start the broker as root, and continue in a second terminal:', serve];
  const groups = shellWord([user.gid, ...(token.groups ?? [])].join(','));
  const asUser = `setpriv --reuid ${user.uid} --regid ${user.gid} --groups ${groups} --no-new-privs`;
  return [
    `Start the broker as user id ${user.uid}, and continue in a second terminal:`,
    ...handOverSteps(directory, texts),
    user.uid === process.geteuid?.() ? serve : `${asUser} ${serve}`,
  ];
}

export function administratorFiles(directory: string): {
  readonly certificate: string;
  readonly key: string;
} {
  const file = (name: string): string => join(directory, 'client', name);
  return { certificate: file(`${OPERATOR}.pem`), key: file(`${OPERATOR}_key.pem`) };
}

/** Converts a listen address to one that a local client can dial, by replacing a wildcard host with loopback. */
export function dialAddress(address: string): string {
  return address.replace(/^0\.0\.0\.0:/, '127.0.0.1:').replace(/^\[::\]:/, '[::1]:');
}

/** If the device cannot generate keys through PKCS#11, the user imports one from the vendor's tools. */
export function newKeyCommand(name: string, algorithm: LogKey, directory: string): string {
  return algorithm === 'none'
    ? lastmileLine`keys import ${name} --purpose sign --algorithm ES256 --token a --label EXISTING-KEY --instance ${directory}`
    : lastmileLine`keys create ${name} --purpose sign --algorithm ${algorithm} --instance ${directory}`;
}

export const indented = (lines: readonly string[]): string => lines.join('\n     ');

export function closingNotes(texts: ProductionSettings, { alternative }: Platform): string {
  const directories = moduleDirectories(texts).map(
    ({ path, holdsKeys }) =>
      `The token's worker must be able to write to ${path}.${holdsKeys ? ' That directory holds the keys, and `backup create` omits it: back it up separately.' : ''}\n`,
  );
  return `${alternative ? `${indented(alternative)}\n\n` : ''}${directories.join('')}`;
}

export function pinStep({ token }: ProductionSettings, platform: Platform): readonly string[] {
  if (token.pin !== undefined) return ["Install the token's user PIN:", ...platform.placePin];
  const advice = 'The token has no PIN, so make sure that only the broker can reach it.';
  if (platform.placePin.length === 0) return [advice];
  return [`${advice} Then create the empty Secret that the pod mounts:`, ...platform.placePin];
}

export function writtenText(directory: string, platform: Platform): string {
  const written = new Set(Object.keys(platform.files).map((name) => name.replace(/^base\/.*/, 'base/')));
  return `Wrote ${['lastmile.yaml', 'policy.yaml', ...written].join(', ')} and client/${OPERATOR}.json in ${directory}. Review the first two files, then:`;
}

export function nextSteps(
  directory: string,
  texts: ProductionSettings,
  logKey: LogKey,
  platform: Platform,
): string {
  const { certificate, key } = administratorFiles(directory);
  const file = (name: string): string => join(directory, name);
  const identity =
    texts.workloadApi === undefined
      ? [
          `Configure your SPIFFE agent to write and renew the broker's X.509-SVID (${texts.brokerId}) and the trust bundle:`,
          texts.certificate,
          texts.key,
        ]
      : [
          `Register the pod with your SPIFFE issuer as ${texts.brokerId}. Configure the agent on this machine to write the trust bundle:`,
        ];
  return `1. ${indented([...identity, texts.trustBundle])}
   and the X.509-SVID of the administrator (${texts.administrator}):
     ${certificate}
     ${key}

2. ${indented(pinStep(texts, platform))}

3. ${indented(platform.start)}

4. Create the key that signs the audit log, and store its verifier key where this machine cannot modify it:
     ${newKeyCommand('lastmile/log', logKey, directory)}
     ${lastmileLine`audit verifier-key --out log.vkey --instance ${directory}`}

5. Create your first key, and allow a workload to use it. The end of policy.yaml has an example rule.
     ${newKeyCommand('first/key', logKey === 'none' ? logKey : 'ES256', directory)}
     ${indented([lastmileLine`policy check ${file('policy.yaml')}`, ...(platform.afterEdit ?? [])])}

6. Sign a file with that workload's X.509-SVID:
     ${lastmileLine`sign first/key FILE --out FILE.sig --target ${dialAddress(texts.workloads)} --broker-id ${texts.brokerId} --certificate SVID.pem --private-key SVID-KEY.pem --trust-bundle ${texts.trustBundle}`}

7. Verify the audit log and its signature:
     ${lastmileLine`audit verify --verifier-key @log.vkey --instance ${directory}`}

${closingNotes(texts, platform)}For more information, see ${platform.guide}
`;
}
