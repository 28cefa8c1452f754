/** Converts an inventory to a CycloneDX 1.6 cryptography bill of materials (CBOM). */

import { randomUUID } from 'node:crypto';
import { VERSION } from '../../common/telemetry/version.ts';
import type { Inventory, InventoryObject } from './token-inventory.ts';

/** Has a component for each token, object and key algorithm. A token depends on its objects. */
export function cbomOf({ tokens, objects, omissions, gaps }: Inventory): object {
  const missing = [...omissions, ...gaps.map(({ message }) => message)];
  const keys = objects.filter(({ kind }) => kind !== 'certificate');
  return {
    bomFormat: 'CycloneDX',
    specVersion: '1.6',
    serialNumber: `urn:uuid:${randomUUID()}`,
    version: 1,
    metadata: {
      timestamp: new Date().toISOString(),
      tools: { components: [{ type: 'application', name: 'lastmile', version: VERSION }] },
      properties: properties({ incomplete: missing }),
    },
    components: [
      ...tokens.map(({ name, serial, model }) => ({
        type: 'device',
        'bom-ref': `token:${name}`,
        name,
        properties: properties({ serial, model }),
      })),
      ...[...new Map(keys.map((key) => [key.algorithm, key])).values()].map(algorithmComponent),
      ...objects.map(objectComponent),
    ],
    dependencies: tokens.map(({ name }) => ({
      ref: `token:${name}`,
      dependsOn: objects.flatMap(({ token }, at) => (token === name ? [`object:${at}`] : [])),
    })),
    compositions: [{ aggregate: missing.length === 0 ? 'complete' : 'incomplete' }],
  };
}

function algorithmComponent({ algorithm, parameters, bits, postQuantum }: InventoryObject): object {
  return {
    type: 'cryptographic-asset',
    'bom-ref': `algorithm:${algorithm}`,
    name: algorithm,
    cryptoProperties: {
      assetType: 'algorithm',
      algorithmProperties: {
        parameterSetIdentifier: parameters || (bits === 0 ? undefined : String(bits)),
        nistQuantumSecurityLevel: postQuantum === false ? 0 : NIST_CATEGORIES.get(algorithm),
      },
    },
  };
}

const NIST_CATEGORIES: ReadonlyMap<string, number> = new Map(
  Object.entries({
    'AES-128': 1,
    'AES-192': 3,
    'AES-256': 5,
    'ML-DSA-44': 2,
    'ML-DSA-65': 3,
    'ML-DSA-87': 5,
  }),
);

const KEY_STATES = ['pre-activation', 'active', 'suspended', 'deactivated', 'compromised', 'destroyed'];

function objectComponent(object: InventoryObject, at: number): object {
  const { token, kind, ckaId, label, algorithm, flags, certificate, key, version, state } = object;
  return {
    type: 'cryptographic-asset',
    // Neither labels nor CKA_IDs are unique.
    'bom-ref': `object:${at}`,
    name: label || ckaId || kind,
    cryptoProperties:
      kind === 'certificate'
        ? {
            assetType: 'certificate',
            certificateProperties: {
              subjectName: certificate?.subject,
              issuerName: certificate?.issuer,
              notValidBefore: certificate?.notBefore || undefined,
              notValidAfter: certificate?.notAfter || undefined,
              certificateFormat: certificate ? 'X.509' : undefined,
            },
          }
        : {
            assetType: 'related-crypto-material',
            relatedCryptoMaterialProperties: {
              type: kind,
              id: ckaId,
              state: KEY_STATES.find((known) => known === state),
              algorithmRef: `algorithm:${algorithm}`,
              size: object.bits || undefined,
            },
          },
    properties: properties({
      token,
      'cka-id': ckaId,
      flag: flags,
      key: key && `${key}@${version}`,
      'last-use': object.lastUsedAt,
      user: object.users ?? [],
    }),
  };
}

/** A list becomes one property per item. Empty values are omitted. */
function properties(values: Readonly<Record<string, string | readonly string[]>>): object[] {
  return Object.entries(values).flatMap(([name, all]) =>
    [all].flat().flatMap((value) => (value === '' ? [] : [{ name: `lastmile:${name}`, value }])),
  );
}
