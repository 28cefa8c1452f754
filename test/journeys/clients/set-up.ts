/** The cluster and the clients of one test file. LASTMILE_TEST_CLIENTS=go,python selects languages. */

import { randomUUID } from 'node:crypto';
import { mkdirSync } from 'node:fs';
import { eventually } from '../harness/site.ts';
import { certificateOf, Deployment, POD } from './deployment.ts';
import { type Client, Driver, type DriverCommand, hex } from './driver.ts';

export const INSTALLERS = {
  typescript: () => import('./typescript/install.ts'),
  go: () => import('./go/install.ts'),
  java: () => import('./java/install.ts'),
  python: () => import('./python/install.ts'),
};
export const LANGUAGES = process.env['LASTMILE_TEST_CLIENTS']?.split(',') ?? Object.keys(INSTALLERS);

export const message = hex('order 4711');
export const SIGN = { key: 'shared/sign', message };

export const opened = new AsyncDisposableStack();
export const drivers: Record<string, Driver> = {};
/** A client of each language with the identity `app/LANGUAGE`. */
export const clients: Record<string, Client> = {};
const commands: Record<string, DriverCommand> = {};
export let deployment: Deployment;

export const inEach = <T>(run: (language: string) => Promise<T>) => Promise.all(LANGUAGES.map(run));
export const connect = (language: string, fields: object) =>
  drivers[language].connect(deployment.profile(fields));
export const connectApp = (language: string, fields: object) =>
  connect(language, { ...certificateOf(`app/${language}`), ...fields });

/** Writes a new service account token, as the kubelet does, and returns it. */
export function writeToken(file: string, claims: object = {}): string {
  const token = deployment.kubernetes.mint({ exp: Math.floor(Date.now() / 1000) + 1800, ...claims });
  deployment.home.write(`.lastmile/${file}`, `${token}\n`);
  return token;
}

/** Returns the profile fields of a new pod. */
export function pod(claims?: object) {
  const path = `tokens/${randomUUID()}`;
  writeToken(path, claims);
  // `workload add` writes `spiffeId` as a note.
  return { evidence: { from: 'file', path }, spiffeId: POD };
}

/** Starts a process with an installed library. */
export const startDriver = (language: string): Driver =>
  opened.adopt(new Driver(commands[language]), (driver) => driver.kill());

/** Starts the brokers, and installs and connects each client. */
export async function startClients(): Promise<void> {
  deployment = await Deployment.start(opened, LANGUAGES);
  for (const language of LANGUAGES) {
    const directory = deployment.home.path(`${language}-service`);
    mkdirSync(directory);
    const { install } = await INSTALLERS[language]();
    commands[language] = await install(directory);
    drivers[language] = startDriver(language);
    clients[language] = await connectApp(language, {});
    // A JVM loads its classes during the first call, which can miss its deadline on a busy machine.
    await eventually(() => clients[language].call('sign', SIGN));
  }
}
