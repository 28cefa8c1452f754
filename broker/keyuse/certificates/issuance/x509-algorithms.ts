/** Maps signature algorithms to X.509 AlgorithmIdentifiers, and verifies signatures that use them. */

import { constants, createPublicKey, type KeyObject, verify } from 'node:crypto';
import { AsnConvert } from '@peculiar/asn1-schema';
import { AlgorithmIdentifier, SubjectPublicKeyInfo } from '@peculiar/asn1-x509';
import {
  isSignatureAlgorithm,
  ML_DSA_FACTS,
  type MlDsaSet,
  SCHEMES,
  SIGNATURE_ALGORITHMS,
  type SignatureAlgorithm,
  specFor,
} from '../../../../hsm-adapters/algorithms.ts';
import {
  type PssParameters,
  PssParametersError,
  RSASSA_PSS,
  readPssParameters,
} from '../../../identity/x509/rsassa-pss.ts';
import { invalid } from '../../typed/invalid.ts';
import { ML_DSA_OIDS, refuseHashMlDsa } from './ml-dsa.ts';

const NULL = '0500';
/** RSASSA-PSS-params (RFC 4055, section 3.1): the hash, MGF1 with the same hash, and a salt of the hash's length. */
const pss = (hash: string, salt: string): string =>
  `3034a00f300d06096086480165030402${hash}0500` +
  `a11c301a06092a864886f70d010108300d06096086480165030402${hash}0500a2030201${salt}`;

/** The OID and hex DER parameters of each algorithm. SHA-1 and MD5 are not supported for certificates. */
const IDENTIFIERS: {
  readonly [algorithm in SignatureAlgorithm]: readonly [oid: string, parameters: string] | undefined;
} = {
  ES256: ['1.2.840.10045.4.3.2', ''],
  ES384: ['1.2.840.10045.4.3.3', ''],
  ES512: ['1.2.840.10045.4.3.4', ''],
  Ed25519: ['1.3.101.112', ''],
  RS256: ['1.2.840.113549.1.1.11', NULL],
  RS384: ['1.2.840.113549.1.1.12', NULL],
  RS512: ['1.2.840.113549.1.1.13', NULL],
  PS256: [RSASSA_PSS, pss('01', '20')],
  PS384: [RSASSA_PSS, pss('02', '30')],
  PS512: [RSASSA_PSS, pss('03', '40')],
  'ML-DSA-44': [ML_DSA_OIDS[44], ''],
  'ML-DSA-65': [ML_DSA_OIDS[65], ''],
  'ML-DSA-87': [ML_DSA_OIDS[87], ''],
  ES256K: undefined,
};

const built = new Map<string, AlgorithmIdentifier>();

/** Returns the shared AlgorithmIdentifier for a JOSE name (RFC 5758, 4055, 8410 and 9881). @throws Failure REQUEST_INVALID */
export function algorithmIdentifier(jose: string): AlgorithmIdentifier {
  return built.getOrInsertComputed(jose, buildIdentifier);
}

function buildIdentifier(jose: string): AlgorithmIdentifier {
  const identifier = isSignatureAlgorithm(jose) ? IDENTIFIERS[jose] : undefined;
  if (identifier === undefined) throw invalid(`${jose} does not sign certificates`);
  const [algorithm, parameters] = identifier;
  return new AlgorithmIdentifier({
    algorithm,
    ...(parameters === '' ? {} : { parameters: new Uint8Array(Buffer.from(parameters, 'hex')).buffer }),
  });
}

/** RFC 5280, section 4.1.1.2. @throws Failure REQUEST_INVALID for an algorithm or parameter that is not accepted */
export function verifiesAsX509(
  identifier: AlgorithmIdentifier,
  key: KeyObject,
  message: Uint8Array,
  signature: Uint8Array,
): boolean {
  const { algorithm } = identifier;
  const parameters =
    identifier.parameters === undefined || identifier.parameters === null
      ? undefined
      : new Uint8Array(identifier.parameters);
  if (algorithm === RSASSA_PSS) return verifiesPss(parameters, key, message, signature);
  refuseHashMlDsa('signature of the CSR', algorithm);
  const found = SIGNATURE_ALGORITHMS.find((name) => IDENTIFIERS[name]?.[0] === algorithm);
  if (found === undefined)
    throw invalid(`signature of the CSR is of the algorithm ${algorithm}, which is not accepted`);
  const [, expected] = IDENTIFIERS[found]!;
  const given = parameters === undefined ? '' : Buffer.from(parameters).toString('hex');
  // PKCS#1 v1.5 may omit its NULL parameter (RFC 4055, section 5). The other algorithms have none.
  if (given !== expected && !(expected === NULL && given === ''))
    throw invalid(`signature of the CSR is of the algorithm ${algorithm}, with invalid parameters`);
  const row = SCHEMES[found];
  if (row.scheme === 'ml-dsa') {
    // The parser reads a NULL as `null`, which the check above tolerates.
    if (identifier.parameters === null) {
      throw invalid(`signature of the CSR is ${found}, with invalid parameters: RFC 9881 allows none`);
    }
    return verifiesMlDsa(row.set, key, message, signature);
  }
  if (key.asymmetricKeyType !== specFor(found, 0).type) return false;
  return verify('hash' in row ? row.hash : null, message, key, signature);
}

/** Pure ML-DSA with an empty context (RFC 9881). OpenSSL takes the parameter set from the key alone. */
function verifiesMlDsa(set: MlDsaSet, key: KeyObject, message: Uint8Array, signature: Uint8Array): boolean {
  const { name, opensslName, signatureBytes } = ML_DSA_FACTS[set];
  if (key.asymmetricKeyType !== opensslName) {
    throw invalid(`signature of the CSR is ${name}, but its key is of the kind ${key.asymmetricKeyType}`);
  }
  if (signature.length !== signatureBytes) {
    throw invalid(`signature of the CSR has ${signature.length} bytes, but ${name} needs ${signatureBytes}`);
  }
  return verify(null, message, key, signature);
}

function verifiesPss(
  parameters: Uint8Array | undefined,
  key: KeyObject,
  message: Uint8Array,
  signature: Uint8Array,
): boolean {
  let read: PssParameters;
  try {
    read = readPssParameters(parameters);
  } catch (error) {
    if (error instanceof PssParametersError)
      throw invalid(`signature of the CSR, RSASSA-PSS, ${error.message}`);
    throw error;
  }
  if (key.asymmetricKeyType !== 'rsa') return false;
  const { hash, saltLength } = read;
  const padding = constants.RSA_PKCS1_PSS_PADDING;
  return verify(hash, message, { key: pssKey(key, parameters!), padding, saltLength }, signature);
}

/** Re-imports the key with the signature's PSS parameters, because OpenSSL takes the MGF1 hash only from the key. */
function pssKey(key: KeyObject, parameters: Uint8Array): KeyObject {
  const algorithm = new AlgorithmIdentifier({
    algorithm: RSASSA_PSS,
    parameters: new Uint8Array(parameters).buffer,
  });
  const subjectPublicKey = new Uint8Array(key.export({ format: 'der', type: 'pkcs1' })).buffer;
  const spki = AsnConvert.serialize(new SubjectPublicKeyInfo({ algorithm, subjectPublicKey }));
  return createPublicKey({ key: Buffer.from(spki), format: 'der', type: 'spki' });
}
