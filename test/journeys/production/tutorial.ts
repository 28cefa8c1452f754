/** Follows "Go to production" on a host of its own. It has no systemd, and its own token, trust domain and listeners. */

import { verify } from 'node:crypto';
import { existsSync, mkdirSync } from 'node:fs';
import { expect } from 'vitest';
import { freePorts } from '../../fakes/network/free-port.ts';
import { Site } from '../harness/site.ts';
import type { Token } from '../harness/tokens.ts';

export const TUTORIAL = 'docs/tutorials/go-to-production.md';
/** The section that needs a second host. renewal-year.test.ts follows it. */
export const SELF_RENEWAL = 'Let a service renew itself';
export const DOMAIN = { 'spiffe://example.org': 'spiffe://prod.example' };

export async function createHost(bin: string): Promise<Site> {
  const site = await Site.onOwnHost(bin);
  prepareHost(site);
  return site;
}

export function prepareHost(site: Site): void {
  // As with /root, the token worker cannot enter it.
  for (const name of ['root', 'offline']) mkdirSync(site.path(name), 0o700);
  site.env['HOME'] = site.path('root');
  site.env['LASTMILE_CA_PASSPHRASE_FILE'] = site.write('root/passphrase', 'the passphrase of the CA\n');
}

/** Opens the tutorial after its first step, in root's home directory. */
export async function openTutorial(site: Site, { module, profile, label, pin, environment }: Token) {
  const port = await freePorts();
  const variables = Object.entries(environment).map(([name, value]) => `--env ${name}=${value}`);
  site.write('root/token.pin', site.read(pin.file));
  const fill = {
    ...DOMAIN,
    '/opt/hsm/lib/libpkcs11.so': module,
    '--label payments': `--label ${label} ${variables.join(' ')}`,
    '--own-ca': `--own-ca --listen 127.0.0.1 --workloads-port ${port} --control-port ${port + 1}`,
    ' --for systemd': '',
    '/media/offline': site.path('offline'),
    // The tutorial says to keep only the lines for the alarms that the broker shows.
    ...(profile !== 'softhsm2' && { '  token-not-hardware: { a: the pilot uses SoftHSM2 }': '' }),
  };
  const instead = { 'install -D': () => undefined, 'systemctl enable': () => site.start() };
  return site
    .guide(TUTORIAL, { cwd: site.path('root'), fill, instead })
    .without('1.')
    .without(SELF_RENEWAL);
}

export async function followTutorial(site: Site, token: Token, skipped: string[] = []): Promise<void> {
  const tutorial = await openTutorial(site, token);
  for (const heading of skipped) tutorial.without(heading);
  expect(await tutorial.next('2.')).toContain(`HSM profile ${token.profile}.`);
  await site.run('rm ~/token.pin');
  // `--for systemd` would enable the listener.
  await site.run("sed -i '/^listen:/a\\  metrics: 127.0.0.1:0' /etc/lastmile/lastmile.yaml");
  await tutorial.follow();
  expect(tutorial.left()).toEqual([]);

  expect(existsSync(site.path('root/lastmile-ca'))).toBe(false);
  expect(site.broker!.output()).toContain(site.read('root/log.vkey').toString().trim());
  const key = await site.as('orders').run('public-key orders/jwt');
  const [message, signature] = [site.read('/etc/os-release'), site.read('root/first.sig')];
  expect(verify('sha256', message, { key, dsaEncoding: 'ieee-p1363' }, signature)).toBe(true);
}
