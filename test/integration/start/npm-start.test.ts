/** Runs `npm start` as a user would. npm, its shell and the broker must exit together. */
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createServer, type Server } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { afterAll, afterEach, beforeAll, describe, expect, test } from 'vitest';

const CLONE = fileURLToPath(new URL('../../../', import.meta.url));

let parent: string;
let directory: string;
let running: ChildProcess | undefined;
const others: Server[] = [];
beforeAll(() => {
  parent = mkdtempSync(join(tmpdir(), 'lastmile-start-'));
  directory = join(parent, 'instance');
});
afterEach(async () => {
  // npm runs in its own session, so this kills any process that a failed test left behind.
  if (running?.pid !== undefined && isThere(-running.pid)) process.kill(-running.pid, 'SIGKILL');
  running = undefined;
  for (const server of others.splice(0)) await new Promise((resolve) => server.close(resolve));
});
afterAll(() => rmSync(parent, { recursive: true, force: true }));

function isThere(pid: number): boolean {
  try {
    process.kill(pid, 0);
    return true;
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'ESRCH') throw error;
    return false;
  }
}

interface Started {
  readonly npm: ChildProcess;
  /** Resolves to the full output once every process that holds the pipes has exited. */
  readonly whole: Promise<string>;
  readonly says: (what: string) => Promise<string>;
}

function npmStart(): Started {
  const npm = spawn('npm', ['start', '--', '--instance', directory], {
    cwd: CLONE,
    detached: true,
    stdio: ['ignore', 'pipe', 'pipe'],
  });
  running = npm;
  let said = '';
  const waiting = new Set<() => void>();
  for (const stream of [npm.stdout, npm.stderr])
    stream.setEncoding('utf8').on('data', (text: string) => {
      said += text;
      for (const look of waiting) look();
    });
  const whole = once(npm, 'close').then(() => said);
  const says = (what: string): Promise<string> =>
    new Promise((resolve, reject) => {
      const look = (): void => {
        if (!said.includes(what)) return;
        waiting.delete(look);
        resolve(said);
      };
      waiting.add(look);
      look();
      void whole.then(() => reject(new Error(`ended without "${what}":\n${said}`)));
    });
  return { npm, whole, says };
}

/** Occupies these ports. A port that is already in use serves the same purpose. */
async function take(...ports: number[]): Promise<void> {
  for (const port of ports) {
    const server = createServer();
    const isOurs = await new Promise<boolean>((resolve, reject) => {
      server.once('error', (error: NodeJS.ErrnoException) =>
        error.code === 'EADDRINUSE' ? resolve(false) : reject(error),
      );
      server.listen({ host: '127.0.0.1', port, exclusive: true }, () => resolve(true));
    });
    if (isOurs) others.push(server);
  }
}

const portsOf = (said: string): readonly number[] =>
  /workloads on 127\.0\.0\.1:(\d+), operators on 127\.0\.0\.1:(\d+)/.exec(said)!.slice(1).map(Number);
const configured = (): string => readFileSync(join(directory, 'lastmile.yaml'), 'utf8');
const profile = (name: string): { target: string; control: string } =>
  JSON.parse(readFileSync(join(directory, 'client', `${name}.json`), 'utf8')) as never;

describe('npm start', () => {
  let kept: readonly number[];

  test('prints and saves the free ports that it picks, and stops the broker when npm alone receives SIGTERM', async () => {
    await take(7443, 7445);
    const { npm, whole, says } = npmStart();
    kept = portsOf(await says('Serving until Ctrl-C'));
    expect(Math.min(...kept)).toBeGreaterThan(7443);
    expect(configured()).toContain(`workloads: 127.0.0.1:${kept[0]}\n  control: 127.0.0.1:${kept[1]}\n`);
    const said = await says('docs/guides/try-a-passkey.md');
    expect(said).toMatch(/^ {2}export PATH=.*\/bin'?:"\$PATH"$/m);
    expect(said).toContain('  lastmile console --instance ');
    const pages = Number(/Approvers' page: https:\/\/localhost:(\d+)\n/.exec(said)?.[1]);
    expect([7443, 7445, ...kept, Number.NaN]).not.toContain(pages);
    expect(configured()).toContain(`pages: { address: "127.0.0.1:${pages}", name: localhost`);
    npm.kill('SIGTERM');
    // The pipe closes only when its last holder exits, so a surviving broker would block here.
    expect(await whole).toMatch(/Stopped by SIGTERM\..*\n$/);
    expect(isThere(-npm.pid!)).toBe(false);
  });

  test('shuts down cleanly when the process group is signalled, and reuses the saved ports', async () => {
    const { npm, whole, says } = npmStart();
    expect(portsOf(await says('Serving until Ctrl-C'))).toEqual(kept);
    process.kill(-npm.pid!, 'SIGINT');
    expect(await whole).toMatch(/Stopped by SIGINT\..*\n$/);
    expect(isThere(-npm.pid!)).toBe(false);
  });

  test('moves to a free port if the saved one is in use, and updates the client profiles', async () => {
    await take(kept[1]!);
    // Hand-edited formatting, unlike that of `init`.
    writeFileSync(
      join(directory, 'lastmile.yaml'),
      configured().replace(`control: 127.0.0.1:${kept[1]}`, `control:   "127.0.0.1:${kept[1]}" # mine`),
    );
    // Like an instance that an older version created.
    writeFileSync(join(directory, 'lastmile.yaml'), configured().replace(/^ {2}pages: .*\n/m, ''));
    const { npm, whole, says } = npmStart();
    await says("Approvers' page: off; to turn it on, add listen.pages");
    const [workloads, control] = portsOf(await says('Serving until Ctrl-C'));
    expect([workloads, control === kept[1]]).toEqual([kept[0], false]);
    expect(configured()).toContain(`control:   "127.0.0.1:${control}" # mine`);
    expect(profile('operator')).toMatchObject({
      target: `127.0.0.1:${workloads}`,
      control: `127.0.0.1:${control}`,
    });
    npm.kill('SIGTERM');
    expect(await whole).toContain(
      `127.0.0.1:${kept[1]} is in use by another program: changed it to 127.0.0.1:${control}`,
    );
  });
});
