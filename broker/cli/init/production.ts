/** Writes the files of `lastmile init --production` and lists the remaining setup steps. */

import { mkdir, rm } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { lastmileLine } from '../../common/command-hint.ts';
import { createFile } from '../../common/fs/replace-file.ts';
import type { ClientProfile } from '../../server/dev/client-profiles.ts';
import { InitError } from '../../server/dev/init-error.ts';
import { encryptPin, installPin, type Platform } from './platform.ts';
import { type ProductionTexts, productionPolicyYaml } from './production-files.ts';

/** The name of the administrator's client profile. Operator commands use it when `--as` is omitted. */
const OPERATOR = 'operator';

/**
 * Writes lastmile.yaml, policy.yaml, the administrator's client profile and the platform's files. Never overwrites a
 * file. On failure, removes the files that it created.
 *
 * @param yaml the validated content of lastmile.yaml
 * @returns the remaining setup steps; their commands run unchanged once the upper-case placeholders are filled in
 * @throws InitError (`NAME_TAKEN`)
 */
export async function writeProductionFiles(
  directory: string,
  yaml: string,
  texts: ProductionTexts,
  platform: Platform = byHand(directory, texts),
): Promise<string> {
  const { certificate, key } = ownFiles(directory);
  const profile: ClientProfile = {
    target: asReached(texts.workloads),
    control: asReached(texts.control),
    brokerId: texts.brokerId,
    trustBundle: texts.trustBundle,
    certificate,
    key,
  };
  const made: string[] = [];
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
          `there is ${file} already: nothing was written; choose another directory, or move it away first`,
        );
      made.push(file);
    }
  } catch (error) {
    for (const file of made) await rm(file);
    throw error;
  }
  return stepsAfter(directory, texts, platform);
}

function byHand(directory: string, { token: { pin } }: ProductionTexts): Platform {
  return {
    files: {},
    placePin:
      'file' in pin ? installPin(pin.file) : encryptPin(join(directory, 'credentials', pin.credential)),
    start: [
      'Start the broker as root. deploy/systemd/lastmile.service is a unit for it; by hand:',
      lastmileLine`serve --config ${join(directory, 'lastmile.yaml')}`,
    ],
    guide: 'deploy/secure-deployment.md',
  };
}

function ownFiles(directory: string): { readonly certificate: string; readonly key: string } {
  const file = (name: string): string => join(directory, 'client', name);
  return { certificate: file(`${OPERATOR}.pem`), key: file(`${OPERATOR}_key.pem`) };
}

/** Converts a listen address to one that a local client can dial, by replacing a wildcard host with loopback. */
function asReached(address: string): string {
  return address.replace(/^0\.0\.0\.0:/, '127.0.0.1:').replace(/^\[::\]:/, '[::1]:');
}

function stepsAfter(directory: string, texts: ProductionTexts, platform: Platform): string {
  const { certificate, key } = ownFiles(directory);
  const file = (name: string): string => join(directory, name);
  const indented = (lines: readonly string[]): string => lines.join('\n     ');
  const written = new Set(Object.keys(platform.files).map((name) => name.replace(/^base\/.*/, 'base/')));
  const identity =
    texts.workloadApi === undefined
      ? [
          `Your SPIFFE issuer's agent writes the broker's X.509-SVID (${texts.brokerId}) and the trust bundle, and renews them:`,
          texts.certificate,
          texts.key,
        ]
      : [
          `Register the pod with your SPIFFE issuer as ${texts.brokerId}. On this machine, its agent writes the trust bundle:`,
        ];
  return `Written: ${['lastmile.yaml', 'policy.yaml', ...written].join(', ')} and client/${OPERATOR}.json in ${directory}. Read the first two. Then:

1. ${indented([...identity, texts.trustBundle])}
   and the X.509-SVID of the administrator (${texts.administrator}):
     ${certificate}
     ${key}

2. Put the user PIN of the token where the configuration says that it is:
     ${indented(platform.placePin)}

3. ${indented(platform.start)}

4. Make the key that signs the log, and keep its public half where this machine cannot change it:
     ${lastmileLine`keys create lastmile/log --purpose sign --algorithm Ed25519 --instance ${directory}`}
     ${lastmileLine`audit verifier-key --out log.vkey --instance ${directory}`}

5. Make a first key, and say in policy.yaml who may use it: an example stands at its end.
     ${lastmileLine`keys create first/key --purpose sign --algorithm ES256 --instance ${directory}`}
     ${indented([lastmileLine`policy check ${file('policy.yaml')}`, ...(platform.afterEdit ?? [])])}

6. Sign, as that workload, with its own X.509-SVID:
     ${lastmileLine`sign first/key FILE --out FILE.sig --target ${asReached(texts.workloads)} --broker-id ${texts.brokerId} --certificate SVID.pem --private-key SVID-KEY.pem --trust-bundle ${texts.trustBundle}`}

7. See that it is on record, and that the log is signed:
     ${lastmileLine`audit verify --verifier-key @log.vkey --instance ${directory}`}

Further: ${platform.guide}
`;
}
