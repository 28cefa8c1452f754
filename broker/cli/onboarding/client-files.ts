/** Plans a workload's client profile and certificate. Existing files are never replaced. */

import { createPrivateKey, X509Certificate } from 'node:crypto';
import { existsSync } from 'node:fs';
import { mkdir, rename } from 'node:fs/promises';
import { dirname, join, resolve } from 'node:path';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import { createFileAtomically, replaceFile } from '../../common/fs/replace-file.ts';
import { readTextSync } from '../../common/text/read-file.ts';
import { addClientTo, withinInstance } from '../../server/dev/client-files.ts';
import { openCa, parsed } from '../ca/own-ca.ts';
import { derItems } from '../input/der-items.ts';
import { readFileBytes } from '../input/files.ts';
import type { CliContext } from '../shared/context.ts';
import { json } from '../shared/output.ts';
import { type Profile, requireProfileField, validateClientProfile } from '../shared/profile.ts';
import type { AddFlags } from './flags.ts';
import type { Instance } from './instance.ts';

interface ClientFiles {
  readonly profile: string;
  readonly certificate: string | undefined;
  create(): Promise<unknown>;
}

const clientFile = ({ config }: Instance, name: string): string => join(config.directory, 'client', name);
const readCertificate = (file: string): X509Certificate =>
  parsed(`${file} is not a PEM certificate`, () => new X509Certificate(readTextSync(file)));

export function findProfile(instance: Instance, name: string): Profile | undefined {
  const file = clientFile(instance, `${name}.json`);
  if (!existsSync(file)) return undefined;
  const content: unknown = parsed(`cannot read ${file} as JSON`, () => JSON.parse(readTextSync(file)));
  return validateClientProfile(content, file, instance.config.directory);
}

/** Returns the SPIFFE ID in the name's existing files: empty if they do not show it, undefined if there are none. */
export function profileIdentity(instance: Instance, name: string): string | undefined {
  const profile = findProfile(instance, name);
  const file = profile ? profile.certificate : clientFile(instance, `${name}.pem`);
  if (file === undefined || !existsSync(file)) return profile && (profile.spiffeId ?? '');
  return /(?:^|, )URI:(spiffe:[\w./-]+)(?:,|$)/.exec(readCertificate(file).subjectAltName ?? '')?.[1] ?? '';
}

/** @param external the profile's identity fields, if the workload needs no certificate */
export async function planClientFiles(
  context: CliContext,
  instance: Instance,
  name: string,
  spiffeId: string,
  flags: AddFlags,
  external: object | undefined,
): Promise<ClientFiles> {
  const { directory } = instance.config;
  const profile = clientFile(instance, `${name}.json`);
  const existing = findProfile(instance, name);
  const operator = findProfile(instance, flags.as ?? context.env.LASTMILE_AS ?? 'operator') ?? {
    file: 'the command line',
  };
  const brokerId = flags.brokerId ?? requireProfileField(operator, 'brokerId');
  if (spiffeId === brokerId) throw new CliError(EXIT.usage, `${spiffeId} is the broker's own identity`);
  const certificate = existing?.certificate ?? clientFile(instance, `${name}.pem`);
  const key = clientFile(instance, `${name}_key.pem`);
  const csr = flags.csr === undefined ? undefined : await readFileBytes(context, flags.csr, 65_536);
  if (csr && (existing || existsSync(certificate)) && !certifies(certificate, csr))
    throw new CliError(EXIT.failed, `${name} already has a credential for another key: choose another name`);
  if (existing) return { profile, certificate: existing.certificate, create: async () => undefined };
  if (
    instance.config.profile === 'development' &&
    !(external ?? csr ?? flags.caDir ?? flags.target ?? existsSync(certificate))
  )
    return {
      profile,
      certificate: join(directory, 'pki', `${name}.crt`),
      create: () => addClientTo({ directory, name, spiffeId }),
    };

  const target = flags.target ?? requireProfileField(operator, 'target', 'give it with --target');
  const bundle = flags.spiffeId
    ? ''
    : resolve(context.cwd, flags.trustBundle ?? requireProfileField(operator, 'trustBundle'));
  const content = json({
    target,
    brokerId,
    brokerDnsName: instance.config.broker.dnsName,
    spiffeId,
    ...(bundle && { trustBundle: withinInstance(directory, bundle) }),
    ...(external ?? {
      certificate: withinInstance(directory, certificate),
      key: withinInstance(directory, key),
    }),
  });
  // The certificate is staged before its key is written, so a repeated run can complete the pair.
  const staged = `${certificate}.new`;
  const issue = async (): Promise<void> => {
    const ca = await openCa(context, flags);
    if (!readTextSync(bundle).replace(/\s/g, '').includes(ca.certificate.replace(/\s/g, '')))
      throw new CliError(
        EXIT.failed,
        `${bundle} does not contain this CA: select the right one with --ca-dir`,
      );
    const issued = await ca.issue({ spiffeId, csr });
    await replaceFile(staged, issued.certificate);
    if (issued.key) await createFileAtomically(key, issued.key);
  };
  const create = async (): Promise<void> => {
    await mkdir(dirname(profile), { recursive: true, mode: 0o700 });
    if (!external && !existsSync(certificate)) {
      if (csr || !existsSync(key)) await issue();
      if (
        !csr &&
        !(existsSync(staged) && readCertificate(staged).checkPrivateKey(createPrivateKey(readTextSync(key))))
      )
        throw new CliError(EXIT.failed, `${key} has no certificate: move it, or give its CSR with --csr`);
      await rename(staged, certificate);
    }
    await createFileAtomically(profile, content);
  };
  return { profile, certificate: external ? undefined : certificate, create };
}

function certifies(certificate: string, csr: Buffer): boolean {
  if (!existsSync(certificate)) return false;
  const spki = readCertificate(certificate).publicKey.export({ type: 'spki', format: 'der' });
  return derItems(csr, 'the CSR').some(({ der }) => Buffer.from(der).includes(spki));
}
