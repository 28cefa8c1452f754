/** Runs Keycloak on loopback, and plays a person who logs in to it with Chromium. */

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { cp, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { chromium } from 'playwright-core';
import { freePort } from '../../fakes/network/free-port.ts';
import { chromiumPath } from '../../with-tools/console/browser.ts';
import { built, must, put } from '../support.ts';

const VERSION = '26.0.7';
/** kc.sh opens a debugger's port if DEBUG is true. */
const ENV = { DEBUG: 'false', JAVA_OPTS_APPEND: '-XX:TieredStopAtLevel=1' };
export const PASSWORD = 'a test password';

function install(): Promise<string> {
  return built(`keycloak-${VERSION}`, [], async (place) => {
    const copy = 'org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy';
    const artifact = `-Dartifact=org.keycloak:keycloak-quarkus-dist:${VERSION}:tar.gz`;
    await must('mvn', ['--quiet', '--batch-mode', '-C', copy, artifact, `-DoutputDirectory=${place}`], {
      cwd: place,
    });
    const archive = join(place, `keycloak-quarkus-dist-${VERSION}.tar.gz`);
    await must('tar', ['-xf', archive, '--strip-components=1', '-C', place]);
    await rm(archive);
    // Without health checks and metrics, Keycloak opens no management port.
    const options = ['--db=dev-file', '--health-enabled=false', '--metrics-enabled=false'];
    await must(join(place, 'bin/kc.sh'), ['build', ...options], { env: ENV });
  });
}

/** Imports `realm` under the name `staff`. */
export async function startKeycloak(directory: string, realm: object, opened: AsyncDisposableStack) {
  const home = join(directory, 'keycloak');
  await cp(await install(), home, { recursive: true });
  await put(
    join(home, 'data/import/staff-realm.json'),
    JSON.stringify({ realm: 'staff', enabled: true, ...realm }),
  );
  const request = 'req -x509 -newkey rsa:2048 -noenc -subj /CN=keycloak -addext subjectAltName=IP:127.0.0.1';
  await must('openssl', `${request} -keyout tls.key -out tls.pem`.split(' '), { cwd: home });
  const certificate = join(home, 'tls.pem');
  const port = await freePort();
  const origin = `https://127.0.0.1:${port}`;
  const server = spawn(
    join(home, 'bin/kc.sh'),
    [
      ...['start', '--optimized', '--import-realm', '--cache=local'],
      ...['--http-host=127.0.0.1', `--https-port=${port}`, `--hostname=${origin}`],
      ...[`--https-certificate-file=${certificate}`, `--https-certificate-key-file=${join(home, 'tls.key')}`],
    ],
    { cwd: home, env: { ...process.env, ...ENV, QUARKUS_MANAGEMENT_HOST: '127.0.0.1' } },
  );
  const closed = once(server, 'close');
  opened.defer(async () => {
    server.kill('SIGKILL');
    await closed;
  });
  await new Promise<void>((resolve, reject) => {
    let log = '';
    for (const stream of [server.stdout, server.stderr])
      stream.on('data', (chunk) => {
        log += chunk;
        if (log.includes(`Listening on: ${origin}`)) resolve();
      });
    closed.then(() => reject(new Error(`Keycloak exited:\n${log}`)), reject);
  });
  return { issuer: `${origin}/realms/staff`, certificate };
}

export async function signIn(link: string, username: string, userCode: string | undefined): Promise<void> {
  const executablePath = chromiumPath();
  if (executablePath === undefined) throw new Error('no Chromium: run deploy/bootstrap.sh --all');
  const args = [
    '--no-sandbox',
    '--disable-gpu',
    '--no-proxy-server',
    '--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1',
  ];
  await using browser = await chromium.launch({ executablePath, args });
  const page = await browser.newPage({ ignoreHTTPSErrors: true });
  page.setDefaultTimeout(90_000);
  await page.goto(link);
  if (userCode !== undefined) {
    await page.fill('[name=device_user_code]', userCode);
    await page.click('[type=submit]');
  }
  await page.fill('[name=username]', username);
  await page.fill('[name=password]', PASSWORD);
  await page.click('[type=submit]');
  if (userCode !== undefined) await page.click('[name=accept]');
  await page.getByText(/Close this page|Device Login Successful/).waitFor();
}
