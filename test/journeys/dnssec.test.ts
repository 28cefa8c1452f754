// @module-tag slow

/**
 * A DNS operator signs a zone as docs/integrations/dnssec-and-rpki.md says, and ldns validates it. With ldns the key
 * rolls by hand. Knot takes its keys from a cluster's pool, through a lost broker and a restore.
 */

import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { KNOT } from '../counterparts/debian-tools.ts';
import { createCluster } from './harness/cluster.ts';
import { installedSdk } from './harness/packages.ts';
import { eventually, type Site, spiffeId } from './harness/site.ts';
import { Knot } from './signers/knot.ts';
import { openSignerGuide, startSite } from './signers/signer-guide.ts';
import { records, signersOf, ZONE } from './signers/zone.ts';

const ORIGINS = [1, 2, 3].map((n) => `prod.example/lastmile/${n}`);

const profileOf = (site: Site, name: string) => JSON.parse(site.read(`.lastmile/client/${name}.json`));

function editProfile(site: Site, name: string, changes: object): void {
  site.write(`.lastmile/client/${name}.json`, JSON.stringify({ ...profileOf(site, name), ...changes }));
}

/** Makes the workload `billing` of the office call this broker only. */
function sendSignerTo(office: Site, broker: Site): void {
  editProfile(office, 'billing', { target: profileOf(broker, 'operator').target });
}

async function poolKeysIn(state: string, site: Site): Promise<string[]> {
  const keys = await site.as('operator').json('keys pool list dns/keys');
  return keys.filter((one) => one.state === state).map(({ key }) => key);
}

async function claimAt(broker: Site) {
  const { connect } = await import(join(await installedSdk(), 'lastmile-client/client/client.js'));
  const instance = broker.path('.lastmile');
  await using client = await connect({ instance, profile: 'billing', deadlineMs: 100_000 });
  return await client.claimKey({ pool: 'rpki/keys', algorithm: 'ES256' });
}

it("a zone that ldns signs validates from the parent's DS records at each step of a rollover", async () => {
  const site = await startSite();
  const { guide } = await openSignerGuide(site, {});
  site.write('ZONE', ZONE);
  const validated = async (anchor: string) => {
    await site.run(`ldns-verify-zone -k ${anchor} ZONE.signed`);
    const zone = site.read('ZONE.signed').toString();
    return { keys: records(zone, 'DNSKEY').map((fields) => fields[7]), signers: signersOf(zone) };
  };
  await guide.only('ldns').next();
  await guide.next();
  const first = await validated('parent.ds');
  await guide.next();
  const published = await validated('parent.ds');
  await guide.next();
  const switched = await validated('next.ds');
  await guide.next();
  const last = await validated('next.ds');
  expect(guide.left()).toEqual([]);

  // A resolver that has cached the previous step's DNSKEY records finds the key of the next step's signatures.
  expect(published.keys.toSorted()).toEqual([...first.keys, ...last.keys].sort());
  expect(switched.keys).toEqual(published.keys);
  expect([published.signers, switched.signers]).toEqual([first.signers, last.signers]);
  await expect(validated('parent.ds')).rejects.toThrow();
});

it('ldns signs a zone with an RSA key', async () => {
  const site = await startSite();
  const { guide } = await openSignerGuide(site, {}, { ES256: 'RS256', ECDSAP256SHA256: 'RSASHA256' });
  site.write('ZONE', ZONE);
  await guide.only('ldns').without('Roll').follow();
  expect(await site.run('ldns-verify-zone -k parent.ds ZONE.signed')).toContain('verified and complete');
});

it('Knot rolls its zone-signing key through restarts, a lost broker and a restore, and no key is handed out twice', async () => {
  const opened = new AsyncDisposableStack();
  onTestFinished(() => opened.disposeAsync());
  const sites = await createCluster(opened, ORIGINS);
  const [office, second, third] = sites;
  const operator = office.as('operator');
  const signer = await openSignerGuide(office, KNOT);
  signer.allowClaims(...sites);
  await office.start();
  await office.run(office.printedStep('keys create'));
  for (const site of [second, third]) await site.start();
  for (const site of sites) await site.addIdentity('billing');
  editProfile(office, 'operator', { controls: sites.map((site) => profileOf(site, 'operator').control) });
  await eventually(() => operator.run('status --all'));

  const knot = new Knot(office, signer);
  sendSignerTo(office, second);
  await knot.start();
  const tags = [await knot.sign(), await knot.roll()];

  // The third broker knows the claims that the second one made.
  await second.stop('SIGKILL');
  sendSignerTo(office, third);
  await knot.restart();
  expect(await knot.sign()).toBe(tags.at(-1));
  tags.push(await knot.roll());
  await second.start();
  await eventually(() => operator.run('status --all'));

  // A restart claims nothing, and the key-signing key stays.
  const claimed = signer.keys('claimed');
  expect(new Set(claimed).size).toBe(4);
  expect(signer.keys('released')).toEqual(claimed.slice(1, 3));
  expect(await poolKeysIn('claimed', second)).toEqual([claimed[0], claimed[3]].sort());
  const claims = await operator.run(`audit query --operation claim-key --workload ${spiffeId('billing')}`);
  for (const key of claimed) expect(claims).toContain(key);
  expect(await operator.json('audit report --since 1d')).toMatchObject({ gaps: [] });

  // Nine claims at three brokers race for six keys.
  await operator.run('keys pool fill rpki/keys --algorithm ES256 --size 6');
  sendSignerTo(office, office);
  const raced = await Promise.allSettled([...sites, ...sites, ...sites].map(claimAt));
  const won = raced.flatMap(({ value }) => value?.key ?? []);
  const refusals = raced.flatMap(({ reason }) => reason?.reason ?? []);
  expect([won.length, new Set(won).size]).toEqual([6, 6]);
  expect(refusals).toEqual(Array(3).fill('KEY_UNUSABLE'));

  // All brokers are lost. The backup cannot say which of the four unused keys were claimed after it.
  const unused = await poolKeysIn('unclaimed', office);
  expect(unused).toHaveLength(4);
  await operator.run('backup create last-night');
  for (const site of sites) await site.stop();
  await office.run('mv data lost-data');
  office.editConfig((config) => {
    delete config.cluster;
  });
  editProfile(office, 'operator', { controls: undefined });
  const { origin } = JSON.parse(await office.run('lastmile restore last-night --reason INC-90 --json'));
  office.editConfig((config) => {
    config.audit.origin = origin;
  });
  await office.start();
  await operator.run('unfreeze rule all-after-restore --reason journey');
  expect(await poolKeysIn('spent', office)).toEqual(unused);
  await knot.restart();
  expect(await knot.sign()).toBe(tags.at(-1));

  const { out } = await operator.attempt('status --json');
  await office.run(/`(lastmile keys pool fill dns\/keys [^`]+)`/.exec(out)?.[1] ?? expect.unreachable(out));
  tags.push(await knot.roll());
  expect([...claimed, ...unused]).not.toContain(signer.keys('claimed').at(-1));
  // Two keys can share a 16-bit tag, but Knot does not replace a key with one of the same tag.
  for (const [i, tag] of tags.slice(1).entries()) expect(tag).not.toBe(tags[i]);
});
