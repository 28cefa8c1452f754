/** Sets up two production brokers as "Sign a release in CI" does, for GitHub and GitLab together. */

import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import { text } from 'node:stream/consumers';
import { parse } from 'yaml';
import { condaBin } from '../../counterparts/conda.ts';
import type { Guide } from '../../fakes/commands/guide.ts';
import { freePort } from '../../fakes/network/free-port.ts';
import { createTestPki, type IssuedSvid } from '../../fakes/pki.ts';
import { enrol, openBrowser } from '../../with-tools/console/browser.ts';
import { createCluster } from '../harness/cluster.ts';
import { eventually, type Site } from '../harness/site.ts';
import { ISSUERS } from './ci.ts';

export const CREDENTIAL_SECONDS = 15;
const GITLAB = 'Use GitLab';

const operatorOf = (site: Site) => JSON.parse(site.read('.lastmile/client/operator.json').toString());

/** Opens the tutorial at its start. Commands that call a broker get a deadline that a loaded machine meets. */
export function openTutorial(site: Site): Guide {
  const commands = [
    'keys create',
    'keys csr',
    'keys rotate',
    'keys confirm',
    'keys activate',
    'keys resume',
    'keys deactivate',
    'keys rotation roll-back',
    'config reload',
    'policy apply',
    'public-key',
    'approvals approve',
    'audit bundle',
    'audit verifier-key',
  ];
  const fill = Object.fromEntries(
    commands.map((name) => [`lastmile ${name}`, `lastmile ${name} --timeout 100`]),
  );
  fill['openpgp certificate'] = 'openpgp certificate --timeout 100s';
  return site.guide('docs/tutorials/sign-a-release.md', { fill });
}

export type Team = Awaited<ReturnType<typeof setUp>>;

export async function setUp(opened: AsyncDisposableStack) {
  const sites = await createCluster(opened, ['prod.example/lastmile/1', 'prod.example/lastmile/2']);
  const [home, standby] = sites as [Site, Site];
  home.env['PATH'] += `:${await condaBin('cosign=3.0.4')}`;
  // Keeps cosign from fetching Sigstore's trusted root.
  home.env['TUF_MIRROR'] = `file://${home.directory}`;
  const pki = await createTestPki('web.example');
  const https = await pki.issue({ dnsNames: ['localhost'] });
  const origin = await servePages(sites, https);
  const chat = await startChat(opened, https);
  for (const name of ['bob', 'carol', 'publisher']) await home.addIdentity(name);
  await home.start();
  await home.as('operator').run(home.printedStep('keys create lastmile/log').replace('lastmile ', ''));
  const browser = opened.adopt(await openBrowser(https.certificatePem), (one) => one.close());
  const phone = await browser.visit('phone');
  phone.page.setDefaultTimeout(120_000);

  const guide = openTutorial(home);
  await guide.follow('1.');
  configure(sites, guide, { url: chat.url, ca: pki.rootPem });
  standby.write('.lastmile/policy.yaml', home.read('.lastmile/policy.yaml'));
  const [passkey] = await Promise.all([
    enrol(phone.page, origin, 'alice'),
    guide.next('2.'),
    standby.start(),
  ]);
  const controls = sites.map((site) => operatorOf(site).control);
  home.write('.lastmile/client/operator.json', JSON.stringify({ ...operatorOf(home), controls }));
  await eventually(() => home.as('operator').run('status --all'));
  await writePolicy(home, guide, passkey);
  await guide.next('3.');
  writeRepository(sites, guide);
  return { home, standby, guide, phone, notices: chat.notices };
}

/** Returns the pages' origin, which leads to the first site. */
async function servePages(sites: readonly Site[], { certificatePem, keyPem }: IssuedSvid): Promise<string> {
  let first: number | undefined;
  for (const site of sites) {
    const port = await freePort();
    first ??= port;
    site.editConfig((config) => {
      config.listen.pages = {
        address: `127.0.0.1:${port}`,
        name: 'localhost',
        public_port: first,
        certificate: site.write('pages.pem', certificatePem),
        key: site.write('pages.key', keyPem),
      };
    });
  }
  return `https://localhost:${first}`;
}

async function startChat(opened: AsyncDisposableStack, { certificatePem, keyPem }: IssuedSvid) {
  const notices: string[] = [];
  const server = createServer({ cert: certificatePem, key: keyPem }, (request, response) => {
    text(request).then(
      (body) => {
        notices.push(body);
        response.end('ok');
      },
      // The journey kills a broker, possibly during a delivery.
      () => response.destroy(),
    );
  }).listen(0, '127.0.0.1');
  await once(server, 'listening');
  opened.defer(() => server.close().closeAllConnections());
  return { notices, url: `https://localhost:${(server.address() as AddressInfo).port}/services/secret` };
}

/** Differs from the page only in the source of the issuers' keys, the chat server's CA and the credentials' lifetime. */
function configure(sites: readonly Site[], guide: Guide, chat: { url: string; ca: string }): void {
  const { attestation, courier } = parse(guide.take('2.'));
  attestation.issuers.push(...parse(guide.take(GITLAB)));
  for (const issuer of attestation.issuers) issuer.jwks_file = `${issuer.name}.jwks`;
  attestation.credential_lifetime = `${CREDENTIAL_SECONDS}s`;
  courier.destinations[0].chat.ca = 'chat-ca.pem';
  for (const site of sites) {
    for (const { name, jwks } of Object.values(ISSUERS)) site.write(`.lastmile/${name}.jwks`, jwks);
    site.write('.lastmile/build.pub', sites[0]!.read('build.pub'));
    site.write('.lastmile/slack.url', `${chat.url}\n`);
    site.write('.lastmile/chat-ca.pem', chat.ca);
    site.editConfig((config) => Object.assign(config, { attestation, courier }));
  }
}

async function writePolicy(site: Site, guide: Guide, passkey: { credentialId: string; publicKey: string }) {
  const sshKey = async (name: string) =>
    (await site.run(`ssh-keygen -q -t ed25519 -N '' -C ${name} -f ${name}.key; cat ${name}.key.pub`)).trim();
  const added = parse(
    guide.take('3.', {
      CREDENTIAL_ID: passkey.credentialId,
      PASSKEY: passkey.publicKey,
      BOB_KEY: await sshKey('bob'),
      CAROL_KEY: await sshKey('carol'),
    }),
  );
  const [link] = parse(guide.take(GITLAB));
  for (const { alsoActsAs } of added.approvers) alsoActsAs.push({ ...link, value: alsoActsAs[0].value });
  added.rules.push(...parse(guide.take(GITLAB)));
  site.editPolicy((policy) => Object.assign(policy, added));
  site.write('policy.yaml', site.read('.lastmile/policy.yaml'));
}

function writeRepository(sites: readonly Site[], guide: Guide): void {
  const home = sites[0]!;
  const targets = { '10.0.1.11:7443,10.0.1.12:7443': sites.map((site) => operatorOf(site).target).join() };
  const files = {
    '5.': [
      'ci/client/github.json',
      'ci/attest.sh',
      'ci/sign-packages.sh',
      'ci/agent.yaml',
      '.github/workflows/release.yml',
    ],
    [GITLAB]: ['ci/client/gitlab.json', '.gitlab-ci.yml'],
  };
  for (const [heading, names] of Object.entries(files))
    for (const name of names) home.write(name, `${guide.take(heading, targets)}\n`, 0o644);
  home.write('ci/bundle.pem', home.read('.lastmile/svid/svid_bundle.pem'), 0o644);
  home.write('build.sh', readFileSync(new URL('build.sh', import.meta.url)), 0o755);
}
