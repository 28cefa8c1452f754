/** Runs Krill as docs/integrations/dnssec-and-rpki.md says, under its own test trust anchor, and validates with FORT. */

import { X509Certificate } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeAll, expect, test } from 'vitest';
import { eventually } from '../../journeys/harness/site.ts';
import { openSignerGuide, startSite } from '../../journeys/signers/signer-guide.ts';
import { FORT } from '../debian-tools.ts';
import { built, CARGO, counterpart, GCC, must } from '../support.ts';

const VERSION = '0.16.1';
const NEEDS = [
  CARGO,
  GCC,
  ...[FORT, 'curl', 'unshare'].map((what) => ({ what, from: 'bash deploy/bootstrap.sh --all --tools' })),
];
const SERVER = 'https://localhost:3000/';
/** By default Krill downloads RIS dumps, and listens on a socket in /run. */
const settings = (folder: string): string => `storage_uri = "${folder}/data/"
admin_token = "test"
log_type = "stderr"
bgp_riswhois_enabled = false
unix_socket_enabled = false
`;
/** Krill refuses `localhost` in certificates. Nothing connects to these names. */
const TESTBED = `
[testbed]
rrdp_base_uri = "https://rpki.example.org/rrdp/"
rsync_jail = "rsync://rpki.example.org/repo/"
ta_aia = "rsync://rpki.example.org/ta/ta.cer"
ta_uri = "${SERVER}ta/ta.cer"
`;
const CREATE_CA = `krillc add --ca ca
krillc repo request --ca ca > publisher.xml
krillc pubserver publishers add --request publisher.xml > repository.xml
krillc repo configure --ca ca --response repository.xml
krillc parents request --ca ca > child.xml
krillc children add --ca testbed --child ca --ipv4 192.0.2.0/24 --request child.xml > parent.xml
krillc parents add --ca ca --parent testbed --response parent.xml`;
/** FORT reads a copy of the repository, with only the test's trust anchor, and fetches nothing. */
const VALIDATE = `rm -rf cache roas.csv
mkdir -p cache/rpki.example.org/ta
cp ta.cer cache/rpki.example.org/ta/
cp -r data/repo/rsync/current cache/rpki.example.org/repo
fort --mode=standalone --work-offline=true --tal=test.tal --local-repository=cache --output.roa=roas.csv \\
  --log.output=console --validation-log.enabled=true --validation-log.output=console 2>&1`;

/** The keys by the state of the rollover, such as `active`, and then by role, such as `active_key`. */
type ResourceClass = { keys: Record<string, Record<string, { key_id: string }>> };

counterpart('Krill through lastmile-agent', NEEDS, () => {
  let bin: string;

  beforeAll(async () => {
    const place = await built(`krill-${VERSION}`, [], async (root) => {
      await must('cargo', ['install', 'krill', '--version', VERSION, '--locked', '--debug', '--root', root], {
        env: { CARGO_PROFILE_DEV_DEBUG: 'false' },
      });
    });
    bin = join(place, 'bin');
  }, 3_600_000);

  test('Krill issues a ROA, rolls its key and restarts, and FORT accepts its objects', async () => {
    const site = await startSite();
    const cwd = site.directory;
    const shell = (script: string) => site.run(script);
    Object.assign(site.env, { KRILL_CLI_SERVER: SERVER, KRILL_CLI_TOKEN: 'test', NO_PROXY: '*' });
    const { guide, keys, restart, allowClaims } = await openSignerGuide(site, {
      krill: join(bin, 'krill'),
      krillc: join(bin, 'krillc'),
      fort: FORT,
      curl: '/usr/bin/curl',
    });
    const show = async (ca: string) => JSON.parse(await shell(`krillc --format json show --ca ${ca}`));
    const keysIn = (state: string, ca = 'ca') =>
      eventually(async () => {
        const [{ keys: found }] = Object.values<ResourceClass>((await show(ca)).resource_classes);
        expect(found).toHaveProperty(state);
        return found[state];
      });
    /** Waits until the repository is valid, has these ROAs, and has a manifest of each of these keys only. */
    const validated = (roas: string[], ...caKeys: { key_id: string }[]) =>
      eventually(async () => {
        expect(await shell(VALIDATE)).not.toMatch(/ERR/);
        expect(readFileSync(join(cwd, 'roas.csv'), 'utf8').trim().split('\n').slice(1).sort()).toEqual(roas);
        const manifests = await shell('cd cache/rpki.example.org/repo/ca/0 && ls *.mft');
        expect(manifests.trim().split('\n').sort()).toEqual(
          caKeys.map(({ key_id }) => `${key_id}.mft`).sort(),
        );
      });

    allowClaims(site);
    await site.run('lastmile policy reload');
    writeFileSync(join(cwd, 'krill.conf'), `${settings(cwd)}${guide.take('Krill')}\n${TESTBED}`);
    await guide.next('Krill');
    await keysIn('active', 'testbed');
    await shell(`curl --silent --fail --noproxy '*' --insecure --output ta.cer ${SERVER}ta/ta.cer`);
    const { publicKey } = new X509Certificate(readFileSync(join(cwd, 'ta.cer')));
    const spki = publicKey.export({ type: 'spki', format: 'der' }).toString('base64');
    writeFileSync(join(cwd, 'test.tal'), `rsync://rpki.example.org/ta/ta.cer\n\n${spki}\n`);
    await shell(CREATE_CA);
    const { active_key: oldKey } = await keysIn('active');

    const roa = 'AS64496,192.0.2.0/24,24';
    await guide.next('Krill');
    const { new_key: newKey } = await keysIn('roll_new');
    await validated([roa], oldKey, newKey);
    await guide.next('Krill');
    await keysIn('active');
    await validated([roa], newKey);

    const claimed = keys('claimed');
    await restart();
    await keysIn('active');
    await shell("krillc roas update --ca ca --add '192.0.2.0/25 => 64497'");
    await validated([roa, 'AS64497,192.0.2.0/25,25'], newKey);
    expect(keys('claimed')).toEqual(claimed);

    // RFC 6487 identifies a key by the SHA-1 of its public key, so the CA's key is the last one from the pool.
    const { printed } = await guide.run(`lastmile public-key ${claimed.at(-1)} --as billing`);
    writeFileSync(join(cwd, 'pool.pem'), printed);
    const digest = await shell('openssl rsa -pubin -in pool.pem -RSAPublicKey_out -outform DER | sha1sum');
    expect(digest.slice(0, 40).toUpperCase()).toBe(newKey.key_id);
  }, 900_000);
});
