/** Creates a self-signed client certificate for the workload's key (RFC 8705, section 2.2). It carries no identity. */

import {
  createPrivateKey,
  createPublicKey,
  generateKeyPairSync,
  type KeyObject,
  randomBytes,
  sign,
  X509Certificate,
} from 'node:crypto';
import { link, rm, writeFile } from 'node:fs/promises';
import { UnfinishedFiles } from '../../common/fs/unfinished-files.ts';
import { encodeDer as der } from '../../common/text/der.ts';
import {
  pemSourceExists,
  readPemSource,
  shownPath,
  withoutSecretPath,
} from '../../common/text/secret-path.ts';
import type { SelfSigned } from '../transport/identity-options.ts';
import { pemFaultOf, readPem, type SvidOrigin, unusablePem } from '../transport/svid.ts';

const DAY_MS = 86_400_000;

/**
 * Uses one key for the client's lifetime, with a new certificate each day. `wall` returns epoch milliseconds.
 * @throws LastmileError SVID_INVALID if `keyFile` cannot be used
 */
export async function selfSignedOrigin(
  { keyFile, trustBundleFile }: SelfSigned,
  wall: () => number,
): Promise<SvidOrigin> {
  const privateKey = keyFile === undefined ? newKey() : await loadOrCreateKey(keyFile);
  const key = pemOf(privateKey);
  let madeAt = wall();
  let certificate = selfSignedCertificate(privateKey, madeAt);
  return {
    names: {
      certificateFile: 'self-signed certificate',
      keyFile: keyFile === undefined ? 'own key' : shownPath(keyFile),
      trustBundleFile: shownPath(trustBundleFile),
    },
    read: async () => {
      if (Math.abs(wall() - madeAt) >= DAY_MS) {
        madeAt = wall();
        certificate = selfSignedCertificate(privateKey, madeAt);
      }
      return {
        certificate,
        key,
        trustBundle: await readPem(trustBundleFile, 'trust bundle'),
        isSelfSigned: true,
      };
    },
  };
}

const newKey = (): KeyObject => generateKeyPairSync('ec', { namedCurve: 'P-256' }).privateKey;
const pemOf = (key: KeyObject): Buffer => Buffer.from(key.export({ format: 'pem', type: 'pkcs8' }));

async function loadOrCreateKey(file: string): Promise<KeyObject> {
  try {
    if (!pemSourceExists(file)) {
      await createKeyFile(file).catch((error: unknown) => {
        throw withoutSecretPath(error, file);
      });
    }
    const key = createPrivateKey(await readPemSource(file));
    if (key.asymmetricKeyDetails?.namedCurve !== 'prime256v1')
      throw new Error('it holds another kind of key');
    return key;
  } catch (cause) {
    const text = `cannot read or create a P-256 key in \`${shownPath(file)}\`: ${(cause as Error).message}`;
    throw unusablePem(pemFaultOf(file), text, cause);
  }
}

/** Creates the file atomically with a hard link. If several processes race, one wins and all of them read its key. */
async function createKeyFile(file: string): Promise<void> {
  const draft = `${file}.${randomBytes(6).toString('hex')}`;
  const unfinished = new UnfinishedFiles();
  try {
    await unfinished.create(draft, () => writeFile(draft, pemOf(newKey()), { mode: 0o600, flag: 'wx' }));
    await link(draft, file);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'EEXIST') throw error;
  } finally {
    await rm(draft, { force: true });
    unfinished.release();
  }
}

const sequence = (...parts: readonly Buffer[]): Buffer => der(0x30, ...parts);
const hex = (text: string): Buffer => Buffer.from(text, 'hex');
const VERSION_3 = hex('a003020102');
const ECDSA_WITH_SHA256 = hex('300a06082a8648ce3d040302');
const COMMON_NAME = hex('0603550403');
const NAME = sequence(der(0x31, sequence(COMMON_NAME, der(0x0c, Buffer.from('lastmile-client')))));
const NOT_A_CA = hex('300c0603551d130101ff04023000');
const DIGITAL_SIGNATURE = hex('300e0603551d0f0101ff040403020780');
const CLIENT_AUTH = hex('30130603551d25040c300a06082b06010505070302');

/** RFC 5280, section 4.1.2.5: UTCTime until 2049, GeneralizedTime after. */
function time(ms: number): Buffer {
  const text = new Date(ms).toISOString().replace(/[-:T]|\.\d+/g, '');
  return text < '2050' ? der(0x17, Buffer.from(text.slice(2))) : der(0x18, Buffer.from(text));
}

/** Returns a PEM certificate that is valid from one day before `now` until two days after it. */
function selfSignedCertificate(key: KeyObject, now: number): Buffer {
  const serial = der(0x02, hex('01'), randomBytes(15));
  const validity = sequence(time(now - DAY_MS), time(now + 2 * DAY_MS));
  const publicKey = createPublicKey(pemOf(key)).export({ format: 'der', type: 'spki' });
  const extensions = der(0xa3, sequence(NOT_A_CA, DIGITAL_SIGNATURE, CLIENT_AUTH));
  const body = sequence(VERSION_3, serial, ECDSA_WITH_SHA256, NAME, validity, NAME, publicKey, extensions);
  const signature = der(0x03, hex('00'), sign('sha256', body, key));
  return Buffer.from(new X509Certificate(sequence(body, ECDSA_WITH_SHA256, signature)).toString());
}
