/** Finds and rewrites the certificates that this host keeps for the broker and its clients. */

import { X509Certificate } from 'node:crypto';
import { existsSync, globSync } from 'node:fs';
import { basename, resolve } from 'node:path';
import { lastmile } from '../../../base/command-hint.ts';
import { messageOf } from '../../../base/unknown.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { readTextSync } from '../../../common/text/read-file.ts';
import {
  isPemText,
  parseSecretJson,
  resolveSecretPath,
  shownPath,
} from '../../../common/text/secret-path.ts';
import type { LastmileConfig } from '../../../server/config/config.ts';
import type { CliContext } from '../../shared/context.ts';
import { spiffeIdIn } from './authority/identity-files.ts';
import { parsed } from './authority/own-ca.ts';
import { isInProfile, type PemField, placeInProfile, readStoredPem, replaceStoredPem } from './stored-pem.ts';

export interface Holder {
  /** The SPIFFE ID, and the profiles that use the certificate or `broker`. */
  readonly names: string[];
  /** This, `keyFile` and the bundles may be fields of a profile, so use them through stored-pem.ts. */
  readonly file: string;
  /** Undefined if the key is on another machine. */
  readonly keyFile: string | undefined;
  readonly old: X509Certificate;
  readonly isBroker: boolean;
}

export interface Inventory {
  readonly holders: readonly Holder[];
  /** The trust bundle files of the client profiles, and of an overlay's pods. */
  readonly bundles: ReadonlySet<string>;
  /** The control addresses that the profiles list for a cluster. */
  readonly controls: ReadonlySet<string>;
  /** The IDs of profiles that authenticate without a certificate file. */
  readonly external: ReadonlySet<string>;
}

export function readInventory(context: CliContext, { directory, broker }: LastmileConfig): Inventory {
  const holders = new Map<string, Holder>();
  const bundles = new Set<string>();
  const controls = new Set<string>();
  const external = new Set<string>();
  const at = (path: string): string => resolve(directory, path);
  function add(name: string, file: string, key: string | undefined): void {
    const old = parsed(
      `cannot read a certificate from ${shownPath(file)}`,
      () => new X509Certificate(readStoredPem(file)),
    );
    const isBroker = file === broker.certificate;
    const keyFile = key !== undefined && (isBroker || isStored(key)) ? key : undefined;
    const holder = holders.get(file) ?? { names: [spiffeIdIn(old)], file, keyFile, old, isBroker };
    holder.names.push(name);
    holders.set(file, holder);
  }
  function addProfile(file: string): void {
    const profile = parseSecretJson(readTextSync(at(file)));
    const placeOf = (field: PemField): string =>
      isPemText(profile[field])
        ? placeInProfile(at(file), field)
        : resolveSecretPath(directory, profile[field]);
    if (profile.trustBundle && isStored(placeOf('trustBundle'))) bundles.add(placeOf('trustBundle'));
    for (const control of profile.controls ?? []) controls.add(control);
    if (profile.certificate) {
      add(basename(file, '.json'), placeOf('certificate'), profile.key && placeOf('key'));
    } else external.add(profile.spiffeId);
  }
  if (broker.certificate !== undefined && !existsSync(broker.certificate))
    throw new CliError(EXIT.usage, `the broker's certificate ${broker.certificate} does not exist`, {
      advice: `create it with ${lastmile`ca issue BROKER_ID --out ${broker.certificate}`}, then repeat this command`,
    });
  if (broker.certificate !== undefined) add('broker', broker.certificate, broker.key);
  for (const file of globSync('client/*.json', { cwd: directory }).sort()) {
    try {
      addProfile(file);
    } catch (error) {
      context.warn?.(`skipping ${file}: ${messageOf(error)}`);
    }
  }
  for (const file of globSync('workloads/*/bundle.pem', { cwd: directory })) bundles.add(at(file));
  warnOfPemText(context, [...[...holders.values()].flatMap(placesOf), ...bundles]);
  return { holders: [...holders.values()], bundles, controls, external };
}

export const placesOf = ({ file, keyFile }: Holder): string[] =>
  keyFile === undefined ? [file] : [file, keyFile];

const isStored = (place: string): boolean => isInProfile(place) || existsSync(place);

function warnOfPemText(context: CliContext, places: readonly string[]): void {
  const names = places.filter(isInProfile).map((place) => basename(place));
  if (names.length === 0) return;
  context.warn?.(
    `running programs do not reload PEM text in a profile, so restart them after a change to ${names.join(', ')}`,
  );
}

export function isValidNow({ validFromDate, validToDate }: X509Certificate): boolean {
  return validFromDate.getTime() <= Date.now() && Date.now() < validToDate.getTime();
}

/** Returns `broker.dns_name` if this is the broker's certificate and lacks it. */
export function missingDnsName({ broker }: LastmileConfig, { old, isBroker }: Holder): string | undefined {
  if (!isBroker || broker.dnsName === undefined) return undefined;
  return old.checkHost(broker.dnsName, { subject: 'never' }) ? undefined : broker.dnsName;
}

/**
 * Replaces each file atomically; one file may hold both parts. Between the two writes, the broker and the SDK keep
 * their previous pair. After a crash there, another `--new-key` repairs the files.
 */
export async function install({ file, keyFile }: Holder, certificate: string, key?: string): Promise<void> {
  let text = readStoredPem(file).replace(
    /-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/,
    certificate.trim(),
  );
  if (key !== undefined && keyFile !== undefined) {
    text = text.replace(/-----BEGIN ([A-Z ]*PRIVATE KEY)-----[^-]+-----END \1-----/, key.trim());
    if (keyFile !== file) await replaceStoredPem(keyFile, key);
  }
  await replaceStoredPem(file, text);
}
