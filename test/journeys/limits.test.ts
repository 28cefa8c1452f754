/** A job that may get two JWTs an hour sends its request IDs again after each restart, and a security team counts. */

import { decodeJwt } from 'jose';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { eventually, Site } from './harness/site.ts';
import { softHsmToken } from './harness/tokens.ts';

let site: Site;
const released = new Map<unknown, string>();

function mint(job: number) {
  return site
    .as('payout')
    .attempt(`sign-jwt payout/jwt claims.json --lifetime 10m --request-id the-payout-number-${job}`);
}

async function expectJwt(job: number): Promise<void> {
  const { code, out, err } = await mint(job);
  expect(code, err).toBe(0);
  released.set(decodeJwt(out.trim()).jti, out);
}

beforeAll(async () => {
  site = await Site.create();
  await site.init(softHsmToken(site, 'a', 0));
  await site.addWorkload('payout', ['sign-jwt'], { limits: [{ max: 2, per: '1h', by: 'workload' }] });
  site.write('claims.json', '{"sub":"payout"}');
  await site.start();
  const operator = site.as('operator');
  await eventually(() => operator.run(site.printedStep('keys create lastmile/log').replace('lastmile ', '')));
  await operator.run('keys create payout/jwt --purpose sign --algorithm ES256');
});

afterAll(() => site?.remove());

it('a retry gets the same JWT free, and after a restart a new one until the limit is used up', async () => {
  await expectJwt(1);
  await expectJwt(1);
  expect(released.size).toBe(1);
  await site.restart();
  await expectJwt(1);
  expect(released.size).toBe(2);
  await site.restart();
  for (const job of [1, 2]) expect((await mint(job)).err).toContain('RATE_LIMITED');
});

it("`audit find` knows each JWT, and the manual's search finds no free retry", async () => {
  for (const jwt of released.values()) {
    await site.as('operator').run(`audit find --signature ${site.write('found.jwt', jwt)}`);
  }
  site.env['LASTMILE_AS'] = 'operator';
  const search = site.guide('docs/guides/upgrade.md').take('Find free retries');
  expect(await site.run(search)).toBe('');
});
