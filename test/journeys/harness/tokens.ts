/** Tokens for a journey, as entries of `tokens` in lastmile.yaml. */

import { machine } from 'node:os';
import { parse } from 'yaml';
import { roleUsers } from '../../../hsm-adapters/processes/isolation.ts';
import { MODULE } from '../../fakes/instance/instance-tokens.ts';
import { createToken } from '../../fakes/vendor-token.ts';
import type { MockDevice } from '../devices/mock-device.ts';
import type { Site } from './site.ts';

export interface Token {
  readonly name: string;
  readonly module: string;
  readonly profile: string;
  readonly label?: string;
  readonly serial?: string;
  readonly pin: { readonly file: string };
  readonly environment: Readonly<Record<string, string>>;
}

/** The options that select a token for `doctor` and `init`. */
export function tokenOptions({ module, label, serial, pin, environment }: Token): string {
  const variables = Object.entries(environment).map(([name, value]) => `--env ${name}=${value}`);
  const selection = serial === undefined ? `--label ${label}` : `--serial ${serial}`;
  return `--module ${module} ${selection} --pin-file ${pin.file} ${variables.join(' ')}`;
}

/** @param position the token's index in lastmile.yaml, which decides its worker's user */
export function softHsmToken(site: Site, name: string, position: number): Token {
  const [pin, owner] = ['123456', roleUsers({ uidBase: 64_000 }).worker(position)!];
  return {
    name,
    module: MODULE,
    profile: 'softhsm2',
    label: name,
    pin: { file: site.write(`${name}.pin`, pin) },
    environment: {
      SOFTHSM2_CONF: createToken(site.path(`token-${name}`), { label: name, pin, owner, keys: [] }),
    },
  };
}

/** Configures the vendor's module and the token as the vendor's page does. Only paths and the device's address differ. */
export function vendorToken(site: Site, device: MockDevice): Token {
  device.attachTo?.(site);
  const page = site.guide(`docs/hsm/${device.profile}.md`);
  const [token] = parse(page.take('', { x86_64: machine() })).tokens as [Token];
  const [variable] = Object.keys(token.environment);
  const moduleConfig = site.write(`${device.profile}.conf`, `${page.take('', device.placeholders)}\n`, 0o644);
  return {
    ...token,
    pin: { file: site.write(`${token.name}.pin`, device.pin) },
    environment: { [variable!]: moduleConfig },
  };
}
