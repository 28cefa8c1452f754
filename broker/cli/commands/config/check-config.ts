/** Validates lastmile.yaml and the files it refers to, without locking the state, or opening the audit log, a token or a PIN. */

import { createPrivateKey, X509Certificate } from 'node:crypto';
import { PolicyError, type SourceIssue } from '../../../../policy/source/source-issue.ts';
import { messageOf } from '../../../base/unknown.ts';
import { warningsOf } from '../../../common/alarms/alarm.ts';
import { missingFilesOf } from '../../../common/config/file-checks.ts';
import type { ConfiguredPath } from '../../../common/config/paths.ts';
import { pemCertificates, unusedSuffix } from '../../../common/text/pem.ts';
import { readBytes, readPemFile, readText } from '../../../common/text/read-file.ts';
import { MAX_JWKS_BYTES, readJwks, type SkippedKey } from '../../../identity/jwt/jwks.ts';
import { readServerCertificate } from '../../../identity/x509/server-certificate.ts';
import {
  ConfigError,
  issueAt,
  type LastmileConfig,
  loadCandidateConfig,
} from '../../../server/config/config.ts';
import { dataIdMismatch, mayBeJoining } from '../../../server/recovery/data-id.ts';
import {
  checkCollateral,
  malformedCertificate,
  parseCrlFile,
  parseEkList,
} from '../../../server/reload/hardware-files.ts';
import { MAX_FILE_BYTES } from '../../../server/reload/reloadable-file-set.ts';
import { parseStatementTrust } from '../../../server/reload/statement-files.ts';
import { TlsReloader } from '../../../server/reload/tls-reloader.ts';
import { sealedPinAlarms } from '../../../server/status/sealed-pins.ts';
import { checkPolicyFile } from './check-policy-file.ts';
import { checkStartup } from './check-startup.ts';

/**
 * @param destination where the broker will read the file, which decides what its relative paths mean
 * @throws ConfigError, TlsError
 */
export async function checkConfig(
  file: string,
  destination: string = file,
): Promise<{ sha256: string; warnings: readonly string[] }> {
  const config = loadCandidateConfig(file, destination);
  const tls = await TlsReloader.open({ config, isOffline: true, log: () => undefined });
  const warnings = [
    ...warningsOf([...tls.chainAlarms(), ...tls.alarms()]),
    ...config.tokens.flatMap(missingFilesOf),
    ...warningsOf(config.tokens.flatMap(sealedPinAlarms)),
    ...dataWarnings(config),
    ...checkStartup(config, file),
  ];
  const checked = new Set(tls.files().map(({ place }) => place.key));
  const issues: SourceIssue[] = [];
  for (const place of config.places.filter(({ key }) => !checked.has(key))) {
    try {
      warnings.push(...(await checkFile(place, config)).map((warning) => `${place.key}: ${warning}`));
    } catch (error) {
      if (error instanceof PolicyError) issues.push(...error.issues);
      else issues.push(issueAt(config, place, (error as Error).message, file));
    }
  }
  if (issues.length > 0) throw new ConfigError(issues);
  return { sha256: config.sha256, warnings };
}

/** Only warns, because the check may run on another machine or as another user than the broker. */
function dataWarnings(config: LastmileConfig): readonly string[] {
  try {
    const mismatch = dataIdMismatch(config);
    if (mismatch === undefined) return [];
    return [mayBeJoining(config) ? `unless this is a new cluster member, ${mismatch}` : mismatch];
  } catch (error) {
    return [`cannot check data_id: ${messageOf(error)}`];
  }
}

/** Validates one referenced file and returns its warnings. Throws if the file is unusable. */
async function checkFile(
  { kind, key, path }: ConfiguredPath,
  config: LastmileConfig,
): Promise<readonly string[]> {
  switch (kind) {
    case 'policy':
      return checkPolicyFile(path, config);
    case 'jwks': {
      const skipped: SkippedKey[] = [];
      const keys = readJwks(await readBytes(path, MAX_JWKS_BYTES), (one) => skipped.push(one));
      const unexpected = skipped.filter(({ isExpected }) => !isExpected || keys.length === 0);
      const warnings = unexpected.map(({ message }) => `${path}: ${message}`);
      return keys.length === 0 ? [`${path} has no usable key`, ...warnings] : warnings;
    }
    case 'roots': {
      const { blocks, isCutOff, unused } = pemCertificates([await readPemFile(path)], 'serverAuth');
      if (isCutOff) throw new Error(`${path} ends in the middle of a certificate`);
      if (blocks.length === 0) throw new Error(`${path} has no PEM certificate${unusedSuffix(unused)}`);
      for (const [index, block] of blocks.entries())
        parsed(malformedCertificate(path, block, index), () => new X509Certificate(block));
      return unused.map((why) => `${path}: ${why}`);
    }
    case 'public-keys':
    case 'sigstore-root':
      parseStatementTrust(kind, await readPemFile(path), path);
      return [];
    case 'ek-list':
      return parseEkList(await readText(path), path).length === 0 ? [`${path} lists no EK`] : [];
    case 'collateral':
      if (key.includes('.crls')) parseCrlFile(await readBytes(path, MAX_FILE_BYTES), path);
      else checkCollateral(await readText(path), path);
      return [];
    case 'certificate': {
      const itsKey = config.places.find((place) => place.key === key.replace(/certificate$/, 'key'));
      if (itsKey === undefined) return [];
      readServerCertificate(await readPemFile(path), await readPemFile(itsKey.path));
      return [];
    }
    case 'private-key': {
      const pem = await readPemFile(path);
      parsed(`${path} has no unencrypted PEM private key`, () => createPrivateKey(pem));
      return [];
    }
    case 'password':
    case 'password-credential':
    case 'webhook-secret':
    case 'webhook-credential':
      return (await readText(path)).trim() === '' ? [`${path} is empty`] : [];
    default:
      // Read by `loadConfig` or `TlsReloader`, read only by a token worker, or not an input file.
      return [];
  }
}

function parsed(problem: string, parse: () => unknown): void {
  try {
    parse();
  } catch (cause) {
    throw new Error(problem, { cause });
  }
}
