/** Creates Nitro documents, and DCAP quotes with collateral, under roots of the test's own. */

import 'reflect-metadata';
import { createHash, generateKeyPairSync, KeyObject, sign, type webcrypto } from 'node:crypto';
import * as x509 from '@peculiar/x509';
import { encode } from 'cborg';

const HOUR_MS = 3_600_000;
const hours = (count: number): Date => new Date(Date.now() + count * HOUR_MS);
let serial = 0x100;

interface Holder {
  readonly certificate: x509.X509Certificate;
  readonly keys: webcrypto.CryptoKeyPair;
}

async function certify(
  subject: string,
  curve: string,
  isCa: boolean,
  issuer?: Holder,
  extra: x509.Extension[] = [],
): Promise<Holder> {
  const keys = await crypto.subtle.generateKey({ name: 'ECDSA', namedCurve: curve }, true, [
    'sign',
    'verify',
  ]);
  const { keyCertSign, cRLSign, digitalSignature } = x509.KeyUsageFlags;
  const certificate = await x509.X509CertificateGenerator.create({
    serialNumber: `0${(serial++).toString(16)}`,
    subject: `CN=${subject}`,
    issuer: issuer?.certificate.subject ?? `CN=${subject}`,
    notBefore: hours(-3),
    notAfter: hours(3),
    publicKey: keys.publicKey,
    signingKey: (issuer?.keys ?? keys).privateKey,
    signingAlgorithm: { name: 'ECDSA', hash: curve === 'P-384' ? 'SHA-384' : 'SHA-256' },
    extensions: [
      new x509.BasicConstraintsExtension(isCa, undefined, true),
      new x509.KeyUsagesExtension(isCa ? keyCertSign | cRLSign : digitalSignature, true),
      ...extra,
    ],
  });
  return { certificate, keys };
}

const der = ({ certificate }: Holder): Buffer => Buffer.from(certificate.rawData);
const pem = (...chain: Holder[]): string =>
  chain.map(({ certificate }) => `${certificate.toString('pem')}\n`).join('');
const signRaw = (hash: string, data: Uint8Array, signer: Holder | KeyObject): Buffer =>
  sign(hash, data, {
    key: signer instanceof KeyObject ? signer : KeyObject.from(signer.keys.privateKey),
    dsaEncoding: 'ieee-p1363',
  });

/** PCR number N is 48 bytes of the value N + 1. */
export const nitroPcrs = (): Map<number, Buffer> =>
  new Map(Array.from({ length: 16 }, (_, index) => [index, Buffer.alloc(48, index + 1)]));

export async function createNitro(leafCurve = 'P-384') {
  const root = await certify('test Nitro root', 'P-384', true);
  const zone = await certify('test Nitro zone', 'P-384', true, root);
  const leaf = await certify('test enclave', leafCurve, false, zone);
  const payload = (nonce: Uint8Array | null, fields: object = {}): Buffer =>
    Buffer.from(
      encode({
        module_id: 'i-0123456789abcdef0-enc0123456789abcdef',
        digest: 'SHA384',
        timestamp: Date.now(),
        pcrs: nitroPcrs(),
        certificate: der(leaf),
        cabundle: [der(root), der(zone)],
        public_key: null,
        user_data: null,
        nonce,
        ...fields,
      }),
    );
  const seal = (body: Uint8Array, header = encode(new Map([[1, -35]]))): Buffer => {
    const signature = signRaw('sha384', encode(['Signature1', header, new Uint8Array(), body]), leaf);
    return Buffer.from(encode([header, new Map(), body, signature]));
  };
  return {
    rootPem: pem(root),
    root: der(root).toString('base64'),
    payload,
    seal,
    document: (nonce: Uint8Array | null, fields: object = {}): Buffer => seal(payload(nonce, fields)),
  };
}

const u16 = (value: number): Buffer => Buffer.from([value & 0xff, value >> 8]);
const u32 = (value: number): Buffer => Buffer.concat([u16(value), u16(0)]);
const sized = (...parts: Buffer[]): Buffer => Buffer.concat([u32(Buffer.concat(parts).length), ...parts]);
const filled = (length: number, value: number): Buffer => Buffer.alloc(length, value);

function tlv(tag: number, ...parts: Buffer[]): Buffer {
  const body = Buffer.concat(parts);
  return Buffer.concat([
    Buffer.from(body.length < 128 ? [tag, body.length] : [tag, 0x81, body.length]),
    body,
  ]);
}

/** A member of the PCK certificate's SGX extension, 1.2.840.113741.1.13.1. */
const member = (arcs: number[], value: Buffer): Buffer =>
  tlv(0x30, tlv(6, Buffer.from('2a864886f84d010d01', 'hex'), Buffer.from(arcs)), value);

/** An SGX report body with MRENCLAVE e1…, ISVPRODID 1 and ISVSVN 7. */
function sgxReport(signer: number, data: Uint8Array, isDebug = false): Buffer {
  const report = Buffer.alloc(384).fill(0xe1, 64, 96).fill(signer, 128, 160);
  report[48] = isDebug ? 0x07 : 0x05;
  report.set([1, 0, 7, 0], 256);
  report.set(data, 320);
  return report;
}

/** A TDX 1.0 report body with module version 1, MRTD d1… and RTMRs a0… to a3…. */
function tdReport(data: Uint8Array, isDebug = false): Buffer {
  const report = Buffer.alloc(584).fill(0xd1, 136, 184);
  report.set([5, 1], 0);
  report.set([isDebug ? 1 : 0, 0, 0, 0x10], 120);
  for (const index of [0, 1, 2, 3]) report.fill(0xa0 + index, 328 + 48 * index, 376 + 48 * index);
  report.set(data, 520);
  return report;
}

interface CollateralOptions {
  readonly status?: string;
  readonly moduleStatus?: string;
  readonly revoked?: 'pck' | 'ca' | 'signer';
  readonly expired?: 'tcb' | 'qe' | 'crl';
  /** Members that replace those of the TCB info or QE identity before it is signed. */
  readonly tcb?: object;
  readonly qe?: object;
}

export async function createIntel(kind: 'sgx' | 'tdx') {
  const fmspc = '00906ed50000';
  const extension = tlv(
    0x30,
    member([2], tlv(0x30, member([2, 17], tlv(2, filled(1, 13))), member([2, 18], tlv(4, filled(16, 5))))),
    member([3], tlv(4, u16(0))),
    member([4], tlv(4, Buffer.from(fmspc, 'hex'))),
  );
  const root = await certify('test SGX root', 'P-256', true);
  const ca = await certify('test PCK CA', 'P-256', true, root);
  const signer = await certify('test TCB signing', 'P-256', false, root);
  const pck = await certify('test PCK', 'P-256', false, ca, [
    new x509.Extension('1.2.840.113741.1.13.1', false, new Uint8Array(extension)),
  ]);
  const attestationKey = generateKeyPairSync('ec', { namedCurve: 'P-256' });
  const point = attestationKey.publicKey.export({ type: 'spki', format: 'der' }).subarray(-64);

  function quote(
    data: Uint8Array,
    { isDebug = false, vendor = '939a7233f79c4ca9940a0db3957f0607', version = kind === 'sgx' ? 3 : 4 } = {},
  ): Buffer {
    const body = kind === 'sgx' ? sgxReport(0x51, data, isDebug) : tdReport(data, isDebug);
    const signed = Buffer.concat([
      ...[
        u16(version),
        u16(2),
        u32(kind === 'sgx' ? 0 : 0x81),
        u32(0),
        Buffer.from(vendor, 'hex'),
        filled(20, 0),
      ],
      // Version 5 carries a TDX 1.5 body, which adds the current TCB and the service TD's hash.
      ...(version === 5 ? [u16(3), sized(body, body.subarray(0, 16), filled(48, 0))] : [body]),
    ]);
    const authData = filled(32, 9);
    const qeReport = sgxReport(0x9e, createHash('sha256').update(point).update(authData).digest());
    const qe = [
      qeReport,
      signRaw('sha256', qeReport, pck),
      u16(32),
      authData,
      u16(5),
      sized(Buffer.from(pem(pck, ca, root))),
    ];
    const signature = signRaw('sha256', signed, attestationKey.privateKey);
    return Buffer.concat([
      signed,
      sized(signature, point, ...(kind === 'sgx' ? qe : [u16(6), sized(...qe)])),
    ]);
  }

  async function collateral(options: CollateralOptions = {}) {
    const period = (part: string) => ({
      issueDate: hours(options.expired === part ? -2 : -0.5),
      nextUpdate: hours(options.expired === part ? -1 : 2),
    });
    const crl = async (issuer: Holder, revoked: Holder | undefined): Promise<string> => {
      const { rawData } = await x509.X509CrlGenerator.create({
        issuer: issuer.certificate.subject,
        thisUpdate: hours(-2),
        nextUpdate: period('crl').nextUpdate,
        signingKey: issuer.keys.privateKey,
        signingAlgorithm: { name: 'ECDSA', hash: 'SHA-256' },
        entries: revoked
          ? [{ serialNumber: revoked.certificate.serialNumber, reason: x509.X509CrlReason.keyCompromise }]
          : [],
      });
      return Buffer.from(rawData).toString('hex');
    };
    const components = (svn: number) => Array.from({ length: 16 }, () => ({ svn }));
    const levels = (tcb: object, tcbStatus = 'UpToDate') => [{ tcb, tcbStatus }];
    const module = { mrsigner: '00'.repeat(48), attributes: '00'.repeat(8), attributesMask: 'ff'.repeat(8) };
    const tcbInfo = JSON.stringify({
      id: kind.toUpperCase(),
      version: 3,
      ...period('tcb'),
      fmspc: fmspc.toUpperCase(),
      pceId: '0000',
      tdxModule: module,
      tdxModuleIdentities: [
        { id: 'TDX_01', ...module, tcbLevels: levels({ isvsvn: 5 }, options.moduleStatus) },
      ],
      tcbLevels: levels(
        { pcesvn: 13, sgxtcbcomponents: components(5), tdxtcbcomponents: components(0) },
        options.status,
      ),
      ...options.tcb,
    });
    const qeIdentity = JSON.stringify({
      id: kind === 'sgx' ? 'QE' : 'TD_QE',
      version: 2,
      ...period('qe'),
      miscselect: '00000000',
      miscselectMask: 'ffffffff',
      attributes: '05'.padEnd(32, '0'),
      attributesMask: 'ff'.repeat(16),
      mrsigner: '9e'.repeat(32),
      isvprodid: 1,
      tcbLevels: levels({ isvsvn: 7 }),
      ...options.qe,
    });
    return {
      pck_crl_issuer_chain: pem(ca, root),
      root_ca_crl: await crl(root, options.revoked && { ca, signer, pck: undefined }[options.revoked]),
      pck_crl: await crl(ca, options.revoked === 'pck' ? pck : undefined),
      tcb_info_issuer_chain: pem(signer, root),
      tcb_info: tcbInfo,
      tcb_info_signature: signRaw('sha256', Buffer.from(tcbInfo), signer).toString('hex'),
      qe_identity_issuer_chain: pem(signer, root),
      qe_identity: qeIdentity,
      qe_identity_signature: signRaw('sha256', Buffer.from(qeIdentity), signer).toString('hex'),
    };
  }

  return { rootPem: pem(root), root: der(root).toString('base64'), quote, collateral };
}
