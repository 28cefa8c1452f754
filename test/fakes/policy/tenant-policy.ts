/** A policy with two tenants, `shop` and `bank`, whose files a test writes. */

import { joinPolicy } from '../../../policy/tenants/parts.ts';
import { file } from '../approvals/quorum-policy.ts';

export const id = (path: string): string => `spiffe://example.org/${path}`;

export const tenant = (name: string, more: object = {}): object => ({
  id: name,
  owners: [id(`owner/${name}`)],
  workloads: [id(`${name}/**`), id('shared/*')],
  approvers: [id(`people/${name}/*`)],
  ...more,
});

/** Each part is text or an argument for `file`. An omitted tenant gets an empty file. */
export function withTenants(parts: {
  readonly platform?: object;
  readonly shop?: object | string;
  readonly bank?: object | string;
}): Uint8Array {
  return joinPolicy({
    platform: file({ tenants: [tenant('shop'), tenant('bank')], ...parts.platform }),
    files: (['shop', 'bank'] as const).map((name) => {
      const part = parts[name] ?? '';
      return { tenant: name, bytes: typeof part === 'string' ? new TextEncoder().encode(part) : file(part) };
    }),
  });
}

/** An allow rule of a tenant, within its bounds. */
export const ruleOf = (name: string, more: object = {}): object => ({
  id: `${name}.signs`,
  workloads: [id(`${name}/api`)],
  keys: [`${name}/k`],
  operations: ['sign'],
  ...more,
});

export const profileOf = (name: string, more: object = {}): object => ({
  id: name,
  issuer: 'self',
  subject: { CN: '*' },
  validity: { max: '1d' },
  keyUsage: ['keyCertSign'],
  ca: {},
  ...more,
});
