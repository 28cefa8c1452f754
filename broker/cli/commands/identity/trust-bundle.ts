/** Keeps the bootstrap roots in a service's trust bundle current, so that `ca replace` needs no visit to its host. */

import { X509Certificate } from 'node:crypto';
import { existsSync } from 'node:fs';
import { replaceFile } from '../../../common/fs/replace-file.ts';
import { isPemText, readPemSourceSync } from '../../../common/text/secret-path.ts';
import { deploymentFromDirectory } from '../../broker-files/deployment.ts';
import type { CliContext } from '../../shared/context.ts';
import { spiffeIdIn } from '../ca/authority/identity-files.ts';
import { isBootstrapRoot } from '../ca/authority/own-ca.ts';
import { authorityOf } from '../ca/remote-holders.ts';

const CERTIFICATE = /^-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----\n?/gm;

const rootsIn = (pem: string): X509Certificate[] =>
  (pem.match(CERTIFICATE) ?? []).map((block) => new X509Certificate(block));
const includes = (roots: readonly X509Certificate[], root: X509Certificate): boolean =>
  roots.some(({ publicKey }) => publicKey.equals(root.publicKey));

function isRetired(root: X509Certificate, current: readonly X509Certificate[]): boolean {
  if (!isBootstrapRoot(root) || includes(current, root)) return false;
  // A later root may be one that this member of a cluster does not have yet.
  return current.some(
    (one) => spiffeIdIn(one) === spiffeIdIn(root) && one.validFromDate > root.validFromDate,
  );
}

/** Adds the broker's roots to a bundle, and drops those that they replaced. Keeps the roots of other CAs. */
export function mergeRoots(bundle: string, offered: string): string {
  const current = rootsIn(offered);
  const known = rootsIn(bundle);
  const kept = bundle.replace(CERTIFICATE, (pem) =>
    isRetired(new X509Certificate(pem), current) ? '' : pem,
  );
  const added = current.filter((root) => !includes(known, root));
  return added.length === 0 ? kept : `${kept.trimEnd()}\n${added.join('')}`;
}

async function isBrokersInstance(context: CliContext, instance: string): Promise<boolean> {
  const deployment = await deploymentFromDirectory(context, instance).catch(() => undefined);
  return deployment !== undefined && existsSync(deployment.config.state);
}

/** Returns the digests by which a renewal tells the broker which roots this host trusts. */
export function trustedRoots(bundle: string): string[] {
  return rootsIn(readPemSourceSync(bundle)).map(authorityOf);
}

/** Returns true if it changed the file. */
export async function updateBundle(
  context: CliContext,
  instance: string,
  bundle: string,
  offered: string,
): Promise<boolean> {
  const text = readPemSourceSync(bundle);
  const merged = mergeRoots(text, offered);
  if (merged === text) return false;
  // There the file decides whom the broker trusts, and only `ca replace` may change that.
  if (await isBrokersInstance(context, instance)) return false;
  if (isPemText(bundle)) throw new Error('the profile has PEM text in place of a file');
  await replaceFile(bundle, merged);
  return true;
}
