/** Writes the files of `lastmile init --production` and lists the remaining setup steps. */

import { mkdir, rm } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { lastmileLine } from '../../common/command-hint.ts';
import { createFile } from '../../common/fs/replace-file.ts';
import type { ClientProfile } from '../../server/dev/client-profiles.ts';
import { InitError } from '../../server/dev/init-error.ts';
import { encryptPin, installPin, type Platform } from './platform.ts';
import { moduleDirectories, type ProductionSettings, productionPolicyYaml } from './templates.ts';

/** The algorithm with which the token can create the log key. */
export type LogKey = 'Ed25519' | 'ES256' | 'none';

/** The name of the administrator's client profile. Operator commands use it when `--as` is omitted. */
const OPERATOR = 'operator';

/** Returns the remaining setup steps. Never overwrites a file (`NAME_TAKEN`), and removes its own files on failure. */
export async function writeProductionFiles(
  directory: string,
  yaml: string,
  texts: ProductionSettings,
  logKey: LogKey,
  platform: Platform = manualPlatform(directory, texts),
): Promise<string> {
  const { certificate, key } = administratorFiles(directory);
  const profile: ClientProfile = {
    target: dialAddress(texts.workloads),
    control: dialAddress(texts.control),
    brokerId: texts.brokerId,
    trustBundle: texts.trustBundle,
    certificate,
    key,
  };
  const created: string[] = [];
  try {
    for (const [name, text] of [
      ['lastmile.yaml', yaml],
      ['policy.yaml', productionPolicyYaml(texts)],
      [`client/${OPERATOR}.json`, `${JSON.stringify(profile, null, 2)}\n`],
      ...Object.entries(platform.files),
    ] as const) {
      const file = join(directory, name);
      await mkdir(dirname(file), { recursive: true, mode: 0o700 });
      if (!(await createFile(file, text)))
        throw new InitError(
          'NAME_TAKEN',
          `${file} already exists, so nothing was written; move it or choose another directory`,
        );
      created.push(file);
    }
  } catch (error) {
    for (const file of created) await rm(file);
    throw error;
  }
  return nextSteps(directory, texts, logKey, platform);
}

function manualPlatform(directory: string, { token: { pin } }: ProductionSettings): Platform {
  return {
    files: {},
    placePin:
      'file' in pin ? installPin(pin.file) : encryptPin(join(directory, 'credentials', pin.credential)),
    start: [
      'Start the broker as root, with the unit deploy/systemd/lastmile.service or manually:',
      lastmileLine`serve --config ${join(directory, 'lastmile.yaml')}`,
    ],
    guide: 'docs/guides/harden.md',
  };
}

function administratorFiles(directory: string): { readonly certificate: string; readonly key: string } {
  const file = (name: string): string => join(directory, 'client', name);
  return { certificate: file(`${OPERATOR}.pem`), key: file(`${OPERATOR}_key.pem`) };
}

/** Converts a listen address to one that a local client can dial, by replacing a wildcard host with loopback. */
function dialAddress(address: string): string {
  return address.replace(/^0\.0\.0\.0:/, '127.0.0.1:').replace(/^\[::\]:/, '[::1]:');
}

/** If the device cannot generate keys through PKCS#11, the user imports one from the vendor's tools. */
function newKeyCommand(name: string, algorithm: LogKey, directory: string): string {
  return algorithm === 'none'
    ? lastmileLine`keys import ${name} --purpose sign --algorithm ES256 --token a --label EXISTING-KEY --instance ${directory}`
    : lastmileLine`keys create ${name} --purpose sign --algorithm ${algorithm} --instance ${directory}`;
}

function nextSteps(directory: string, texts: ProductionSettings, logKey: LogKey, platform: Platform): string {
  const { certificate, key } = administratorFiles(directory);
  const file = (name: string): string => join(directory, name);
  const indented = (lines: readonly string[]): string => lines.join('\n     ');
  const written = new Set(Object.keys(platform.files).map((name) => name.replace(/^base\/.*/, 'base/')));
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
  const directories = moduleDirectories(texts).map(
    ({ path, holdsKeys }) =>
      `The token's worker must be able to write to ${path}.${holdsKeys ? ' That directory holds the keys, and `backup create` omits it: back it up separately.' : ''}\n`,
  );
  return `Wrote ${['lastmile.yaml', 'policy.yaml', ...written].join(', ')} and client/${OPERATOR}.json in ${directory}. Review the first two files, then:

1. ${indented([...identity, texts.trustBundle])}
   and the X.509-SVID of the administrator (${texts.administrator}):
     ${certificate}
     ${key}

2. Install the token's user PIN:
     ${indented(platform.placePin)}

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

${directories.join('')}For more information, see ${platform.guide}
`;
}
