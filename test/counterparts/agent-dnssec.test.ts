/** Signs zones with ldns and Knot as docs/integrations/dnssec-and-rpki.md says, and validates them with ldns. */

import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test, vi } from 'vitest';
import { KNOT } from './debian-tools.ts';
import { eventually, openSignerGuide } from './isolated-signer.ts';
import { counterpart } from './support.ts';

const NEEDS = ['ldns-signzone', 'unshare', KNOT.knotd].map((what) => ({
  what,
  from: 'bash deploy/bootstrap.sh --all --tools',
}));
const ZONE = '$ORIGIN example.org.\n@ 1 IN SOA ns admin 1 60 60 60 1\n@ 1 IN NS ns\nns 1 IN A 192.0.2.1\n';

vi.setConfig({ testTimeout: 600_000 });

const records = (zone: string, type: string): string[][] =>
  zone
    .split('\n')
    .map((line) => line.split(/\s+/))
    .filter((fields) => fields[3] === type);
/** The key tags of the signatures over the SOA record. */
const signersOf = (zone: string) =>
  records(zone, 'RRSIG')
    .filter((fields) => fields[4] === 'SOA')
    .map((fields) => fields[10]);

counterpart('DNSSEC signers through lastmile-agent', NEEDS, () => {
  test("a zone that ldns signs validates from the parent's DS records at each step of a rollover", async () => {
    const { guide, cwd, shell } = await openSignerGuide({});
    writeFileSync(join(cwd, 'ZONE'), ZONE);
    const validated = async (anchor: string) => {
      await shell(`ldns-verify-zone -k ${anchor} ZONE.signed`);
      const zone = readFileSync(join(cwd, 'ZONE.signed'), 'utf8');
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

  test('ldns signs a zone with an RSA key', async () => {
    const fill = { ES256: 'RS256', ECDSAP256SHA256: 'RSASHA256' };
    const { guide, cwd, shell } = await openSignerGuide({}, {}, fill);
    writeFileSync(join(cwd, 'ZONE'), ZONE);
    await guide.only('ldns').without('Roll').follow();
    expect(await shell('ldns-verify-zone -k parent.ds ZONE.signed')).toContain('verified and complete');
  });

  test('Knot rolls its zone-signing key twice and restarts, and the zone validates throughout', async () => {
    const { guide, cwd, shell, keys, log, restart, allowClaims } = await openSignerGuide(KNOT);
    await allowClaims();
    writeFileSync(join(cwd, 'example.org.zone'), ZONE);
    const settings = guide.take('Knot', {
      'zsk-lifetime: 30d': 'zsk-lifetime: 30d\n    propagation-delay: 2',
    });
    writeFileSync(
      join(cwd, 'knot.conf'),
      `server:\n  rundir: ${cwd}\n  listen: 127.0.0.1@53
log:\n  - target: stderr\n    any: info
database:\n  storage: ${cwd}
acl:\n  - id: local\n    address: 127.0.0.1\n    action: transfer
template:\n  - id: default\n    storage: ${cwd}\n    acl: local
${settings}\n`,
    );
    const transfer = () => shell('kdig @127.0.0.1 example.org AXFR +noall +answer +noidn +timeout=60');
    const validated = async () => {
      const zone = await transfer();
      writeFileSync(join(cwd, 'served'), zone);
      await shell('ldns-verify-zone -k parent.ds served');
      return zone;
    };
    await guide.next('Knot');
    await eventually(transfer);
    writeFileSync(join(cwd, 'parent.ds'), await guide.next('Knot'));
    const signers = signersOf(await validated());
    const rollover = guide.take('Knot');

    for (const round of [1, 2]) {
      await shell(rollover);
      // Any invalid transfer fails the test.
      while (keys('released').length < round) {
        await validated();
        expect(log()).not.toMatch(/error:|CKR_/);
      }
      await restart();
      await eventually(transfer);
      await shell('knotc -c knot.conf --blocking --timeout 0 zone-sign example.org');
      const zone = await validated();
      expect(records(zone, 'DNSKEY')).toHaveLength(2);
      signers.push(...signersOf(zone));
    }
    expect(signers).toHaveLength(3);
    expect(signers[1]).not.toBe(signers[0]);
    expect(signers[2]).not.toBe(signers[1]);
    // A restart claims nothing, and the key-signing key stays.
    expect(new Set(keys('claimed')).size).toBe(4);
    expect(keys('released')).toEqual(keys('claimed').slice(1, 3));
  });
});
