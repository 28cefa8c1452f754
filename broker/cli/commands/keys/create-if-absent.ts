/** Creates or imports a key unless an equal one exists, so that set-up scripts are idempotent. */

import { createPublicKey } from 'node:crypto';
import {
  canonicalAlgorithmName,
  parseAlgorithm,
  purposeOf,
  specFor,
  usesRsaKey,
} from '../../../../hsm-adapters/algorithms.ts';
import { lastmile } from '../../../base/command-hint.ts';
import type { ControlClient } from '../../../client/control-client.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { currentVersion } from '../../../keys/current-version.ts';
import type { CreateKeyRequest } from '../../../proto/gen/lastmile/v1/CreateKeyRequest.ts';
import type { CreateKeyResponse__Output } from '../../../proto/gen/lastmile/v1/CreateKeyResponse.ts';
import type { ImportKeyRequest } from '../../../proto/gen/lastmile/v1/ImportKeyRequest.ts';
import type { KeyVersion__Output } from '../../../proto/gen/lastmile/v1/KeyVersion.ts';

type Client = Pick<ControlClient, 'admin'>;
type WantedKey = CreateKeyRequest & Required<Pick<CreateKeyRequest, 'key' | 'purpose' | 'algorithms'>>;
type WantedImport = ImportKeyRequest & Pick<WantedKey, 'key' | 'purpose' | 'algorithms'>;

/** @throws CliError if the key exists with other settings, or has no active version */
export async function createKeyIfAbsent(
  client: Client,
  wanted: WantedKey,
): Promise<CreateKeyResponse__Output & { readonly created: boolean }> {
  let existing = await findEqualKey(client, wanted);
  if (existing === undefined) {
    try {
      const { versions, log, soleToken } = await client.admin('CreateKey', wanted);
      return { versions, log, soleToken, created: true };
    } catch (error) {
      // A concurrent run may have created it.
      const isTaken = ['REQUEST_INVALID', 'CONFLICT'].includes((error as { reason: string }).reason);
      existing = isTaken ? await findEqualKey(client, wanted) : undefined;
      if (existing === undefined) throw error;
    }
  }
  return { versions: [existing], log: null, soleToken: '', created: false };
}

/** Compares the active version. Tokens are not compared, because replicas move during a key's life. */
async function findEqualKey(client: Client, wanted: WantedKey): Promise<KeyVersion__Output | undefined> {
  const versions = await versionsOf(client, wanted.key);
  if (versions.length === 0) return undefined;
  const active = currentVersion(versions);
  if (active === undefined) throw conflict(wanted.key, 'it has no active version');
  const bits = usesRsaKey(active.algorithms[0] ?? '')
    ? createPublicKey(active.publicKeyPem).asymmetricKeyDetails?.modulusLength
    : undefined;
  requireSettings(active, wanted, [['RSA size', bits, wanted.modulusBits || (bits && 2048)]]);
  return active;
}

/** Returns the version that an equal import created, which may have been rotated since. @throws CliError */
export async function findImported(
  client: Client,
  wanted: WantedImport,
): Promise<KeyVersion__Output | undefined> {
  const { key, wrapped } = wanted;
  if (wrapped && !wrapped.publicKeyPem) requireSecretKey(wanted);
  const versions = await versionsOf(client, key);
  if (versions.length === 0) return undefined;
  const number = wrapped
    ? versionOfWrapped(versions, wrapped.publicKeyPem)
    : await versionOfObject(client, wanted);
  const imported = versions.find(({ version }) => version === number);
  if (imported === undefined && wanted.next) return undefined;
  if (imported === undefined) throw conflict(key, 'none of its versions is the key to import');
  requireSettings(imported, wanted);
  return imported;
}

function isKeyPairAlgorithm(name: string): boolean {
  const algorithm = parseAlgorithm(name);
  if (algorithm === undefined) return false;
  return purposeOf(algorithm) === 'sign' || specFor(algorithm, 2048).type === 'rsa';
}

function requireSecretKey({ algorithms, next }: WantedImport): void {
  if (algorithms.some(isKeyPairAlgorithm)) {
    throw new CliError(EXIT.usage, '--if-absent needs --public-key to recognise a wrapped key pair');
  }
  if (next) {
    throw new CliError(EXIT.usage, '--if-absent cannot recognise a wrapped secret key among later versions', {
      advice: 'remove --next or --if-absent',
    });
  }
}

/** A secret key has nothing to compare, so it matches a key whose first version was unwrapped. */
function versionOfWrapped(versions: readonly KeyVersion__Output[], pem = ''): number | undefined {
  if (pem === '') return versions.find((one) => one.version === 1 && one.provenance === 'imported')?.version;
  const compact = (text: string): string => text.replace(/\s/g, '');
  return versions.find(
    ({ publicKeyPem }) => publicKeyPem !== '' && compact(pem).includes(compact(publicKeyPem)),
  )?.version;
}

async function versionOfObject(
  client: Client,
  { key, token = '', label, ckaId }: WantedImport,
): Promise<number | undefined> {
  let cursor = '';
  do {
    const page = await client.admin('ListTokenObjects', { token, cursor });
    const found = page.objects
      .filter((object) => object.key === key)
      .find((object) => object.label === label || object.ckaId === ckaId?.toLowerCase());
    if (found !== undefined) return found.version;
    cursor = page.cursor;
  } while (cursor !== '');
  return undefined;
}

async function versionsOf(client: Client, key: string): Promise<readonly KeyVersion__Output[]> {
  const { versions } = await client.admin('GetKey', { key }).catch((error) => {
    if (error.reason !== 'REQUEST_INVALID') throw error;
    return { versions: [] as KeyVersion__Output[] };
  });
  return versions;
}

function conflict(key: string, why: string): CliError {
  return new CliError(EXIT.failed, `key ${key} exists already, but ${why}`, {
    advice: `see ${lastmile`keys show ${key}`}, or choose another name`,
  });
}

function requireSettings(
  version: KeyVersion__Output,
  wanted: WantedKey,
  more: readonly [name: string, has: unknown, wants: unknown][] = [],
): void {
  const sorted = (names: readonly string[]): string => names.map(canonicalAlgorithmName).sort().join(', ');
  const differences = [
    ['purpose', version.purpose, wanted.purpose],
    ['algorithm', sorted(version.algorithms), sorted(wanted.algorithms)],
    ...more,
    ['verify mode', version.verify, wanted.verify || version.verify],
    ['raw signing setting', version.rawSigning, wanted.rawSigning || version.rawSigning],
  ].flatMap(([name, has, wants]) => (has === wants ? [] : `its ${name} is ${has ?? 'none'}, not ${wants}`));
  if (differences.length > 0) throw conflict(wanted.key, differences.join('; '));
}
