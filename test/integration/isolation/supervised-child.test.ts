// @module-tag from-sources

import { spawn } from 'node:child_process';
import type { Duplex } from 'node:stream';
import { afterEach, describe, expect, test } from 'vitest';
import {
  type ChildExit,
  type ChildSpec,
  type RestartPolicy,
  SupervisedChild,
  systemTimers,
  type Timers,
} from '../../../hsm-adapters/processes/child-process.ts';
import { openToken } from '../../fakes/tokens/token-supervisor-fixture.ts';
import { isAlive } from './processes.ts';
import { ChildOrder } from './programs/child-orders.ts';

interface Frame {
  readonly type: number;
  readonly id: number;
  readonly payload: Buffer;
}

/** An ordered queue of events that a test can await. */
class Happenings<T> {
  readonly #waiting: ((item: T) => void)[] = [];
  readonly #items: T[] = [];

  add(item: T): void {
    const next = this.#waiting.shift();
    if (next === undefined) this.#items.push(item);
    else next(item);
  }

  next(): Promise<T> {
    const item = this.#items.shift();
    return item === undefined ? new Promise((resolve) => this.#waiting.push(resolve)) : Promise.resolve(item);
  }
}

const opened: SupervisedChild[] = [];

function open(
  options: {
    spec?: Partial<ChildSpec>;
    timers?: Timers;
    restartPolicy?: RestartPolicy;
    onFrame?: (frame: Frame) => void;
    wasServing?: () => boolean;
  } = {},
) {
  const frames = new Happenings<Frame>();
  const exits = new Happenings<ChildExit>();
  const lines = new Happenings<string>();
  const child = new SupervisedChild(
    {
      role: 'test',
      name: 'one',
      entry: new URL('programs/child.ts', import.meta.url),
      flags: [],
      env: {},
      cwd: '/',
      ...options.spec,
    },
    {
      started: () => undefined,
      frame: (type, id, payload) => {
        options.onFrame?.({ type, id, payload });
        frames.add({ type, id, payload });
      },
      exited: (exit) => exits.add(exit),
      wasServing: () => options.wasServing?.() === true,
      log: (line) => lines.add(line),
    },
    options,
  );
  opened.push(child);
  child.start();
  return { child, frames, exits, lines };
}

/** Waits until the next child process is ready for commands. */
async function ready({ frames }: { frames: Happenings<Frame> }): Promise<void> {
  expect((await frames.next()).type).toBe(0);
}

afterEach(async () => {
  await Promise.all(opened.splice(0).map((child) => child.stop({ graceMs: 1 })));
});

describe('SupervisedChild', () => {
  test('exchanges frames with its child, and stops it', async () => {
    const { child, frames, exits } = open();
    await ready({ frames });
    const { pid } = child;
    child.channel?.send(ChildOrder.Echo, 12, Buffer.from('hello'));
    expect(await frames.next()).toMatchObject({
      type: ChildOrder.Echo,
      id: 12,
      payload: Buffer.from('hello'),
    });
    await child.stop();
    expect(await exits.next()).toEqual({ code: 0, signal: null, error: undefined });
    expect(child).toMatchObject({ state: 'stopped', pid: undefined, restarts: 0 });
    expect(isAlive(pid!)).toBe(false);
    child.start();
    await ready({ frames });
    expect(child.restarts).toBe(1);
  });

  test('restarts a crashed child with backoff, which resets after a healthy period', async () => {
    const delays: number[] = [];
    let now = 0;
    const timers: Timers = {
      now: () => now,
      after: (ms, run) => {
        delays.push(ms);
        return systemTimers.after(ms < 1_000 ? 0 : ms, run);
      },
    };
    const restartPolicy = { firstDelayMs: 10, maxDelayMs: 40, healthyAfterMs: 5_000 };
    const bench = open({ timers, restartPolicy });
    for (let turn = 0; turn < 4; turn += 1) {
      await ready(bench);
      bench.child.channel?.send(ChildOrder.Abort, 0);
      expect((await bench.exits.next()).signal).toBe('SIGABRT');
    }
    expect(delays.filter((ms) => ms < 1_000)).toEqual([10, 20, 40, 40]);
    expect(bench.child.consecutiveFailures).toBe(4);
    await ready(bench);
    now += 5_000;
    bench.child.channel?.send(ChildOrder.Abort, 0);
    await bench.exits.next();
    expect(delays.filter((ms) => ms < 1_000).at(-1)).toBe(10);
    await ready(bench);
    expect(bench.child.restarts).toBe(5);
  });

  test('resets the backoff after a child that died while serving, unless the parent killed it', async () => {
    const delays: number[] = [];
    const timers: Timers = {
      now: () => 0,
      after: (ms, run) => {
        // Longer timers are the limits for an exit.
        if (ms >= 1_000) return systemTimers.after(ms, run);
        delays.push(ms);
        return systemTimers.after(0, run);
      },
    };
    const restartPolicy = { firstDelayMs: 10, maxDelayMs: 500, healthyAfterMs: 5_000 };
    let isServing = false;
    const bench = open({ timers, restartPolicy, wasServing: () => isServing });
    for (const life of ['idle', 'idle', 'serving', 'serving', 'idle', 'hung']) {
      await ready(bench);
      isServing = life !== 'idle';
      if (life === 'hung') bench.child.kill(new Error('hangs'));
      else process.kill(bench.child.pid!, 'SIGKILL');
      await bench.exits.next();
    }
    await ready(bench);
    expect(delays).toEqual([10, 20, 10, 10, 20, 40]);
    // Operators still learn of the crash loop.
    expect(bench.child.consecutiveFailures).toBe(6);
  });

  test('kills and replaces a child that sends garbage', async () => {
    const bench = open({ restartPolicy: { firstDelayMs: 1, maxDelayMs: 1, healthyAfterMs: 1_000 } });
    await ready(bench);
    const { pid } = bench.child;
    bench.child.channel?.send(ChildOrder.Garbage, 0);
    const exit = await bench.exits.next();
    expect(exit.signal).toBe('SIGKILL');
    expect(exit.error?.message).toContain('outside the limits');
    await ready(bench);
    expect(bench.child.pid).not.toBe(pid);
  });

  test('kills the child, not the parent, when the frame handler throws', async () => {
    const bench = open({
      onFrame: ({ type }) => {
        if (type === ChildOrder.Echo) throw new RangeError('cut short');
      },
    });
    await ready(bench);
    bench.child.channel?.send(ChildOrder.Echo, 1);
    const exit = await bench.exits.next();
    expect(exit.signal).toBe('SIGKILL');
    expect(exit.error?.cause).toBeInstanceOf(RangeError);
  });

  test('a child that is blocked in native code is killed when it does not stop', async () => {
    const bench = open();
    await ready(bench);
    bench.child.channel?.send(ChildOrder.Block, 1);
    await bench.frames.next();
    const farewell = () => bench.child.channel?.send(ChildOrder.Echo, 2);
    await bench.child.stop({ requestShutdown: farewell, graceMs: 50 });
    expect(await bench.exits.next()).toMatchObject({
      signal: 'SIGKILL',
      error: { message: 'did not stop in time' },
    });
  });

  test('reports a child process that cannot be spawned as having exited with an error, and tries to start it again', async () => {
    const bench = open({
      spec: { cwd: '/nonexistent' },
      restartPolicy: { firstDelayMs: 1, maxDelayMs: 1, healthyAfterMs: 1_000 },
    });
    expect((await bench.exits.next()).error?.message).toContain('ENOENT');
    expect((await bench.exits.next()).error?.message).toContain('ENOENT');
    await bench.child.stop();
    expect(bench.child.state).toBe('stopped');
  });

  test('forwards child output by line, truncated and with control characters escaped', async () => {
    const bench = open();
    await ready(bench);
    bench.child.channel?.send(
      ChildOrder.Print,
      0,
      Buffer.from(`first\n\x1b[31mred\n${'x'.repeat(10_000)}\nlast\n`),
    );
    expect(await bench.lines.next()).toBe('first');
    expect(await bench.lines.next()).toBe('\\x1b[31mred');
    expect(await bench.lines.next()).toHaveLength(2048);
    expect(await bench.lines.next()).toBe('last');
  });

  test('limits a log flood to 200 lines', async () => {
    const bench = open();
    await ready(bench);
    bench.child.channel?.send(ChildOrder.Print, 0, Buffer.from('line\n'.repeat(5_000)));
    bench.child.channel?.send(ChildOrder.Echo, 0);
    await bench.frames.next();
    await bench.child.stop();
    for (let line = 0; line < 200; line += 1) expect(await bench.lines.next()).toBe('line');
    expect(await bench.lines.next()).toBe('(4800 lines left out)');
  });

  test('logs one of a module’s lines about missing attributes, and keeps the limit for other lines', async () => {
    const { logOnce } = openToken().worker.spec;
    const bench = open({ spec: { logOnce } });
    await ready(bench);
    const missing = Array.from(
      { length: 300 },
      (_, at) => `I0103 00:00:01.${at} returning 0x12 from C_GetAttributeValue due to status NOT_FOUND`,
    );
    const others = [
      'returning 0x30 from C_GetAttributeValue due to status UNAVAILABLE',
      'returning 0x12 from C_GenerateKey due to status INVALID_ARGUMENT',
    ];
    const text = [...missing, 'Invalid Attribute for tid 2: type(263)', ...others, ''].join('\n');
    bench.child.channel?.send(ChildOrder.Print, 0, Buffer.from(text));
    expect(await bench.lines.next()).toBe(`${missing[0]} (similar lines are left out)`);
    for (const line of others) expect(await bench.lines.next()).toBe(line);
  });

  test('passes only the specified environment to a child', async () => {
    const bench = open({ spec: { env: { ONLY: 'this' } } });
    await ready(bench);
    bench.child.channel?.send(ChildOrder.Environment, 0);
    const environment: unknown = JSON.parse((await bench.frames.next()).payload.toString());
    // The shell that sets the limits adds PWD, and some add more of their own.
    expect(environment).toMatchObject({ ONLY: 'this' });
    expect(
      Object.keys(environment as object).filter((name) => !/^(ONLY|PWD|OLDPWD|SHLVL|_)$/.test(name)),
    ).toEqual([]);
  });

  test("pipes a secret from another process to the child's file descriptor 5 without the parent reading it", async () => {
    const ends: Duplex[] = [];
    const bench = open({
      spec: {
        wireDescriptor5: (end) => {
          ends.push(end);
          spawn('/bin/echo', ['the secret'], { stdio: ['ignore', end, 'ignore'] });
        },
      },
    });
    await ready(bench);
    bench.child.channel?.send(ChildOrder.ReadDescriptor5, 0);
    expect((await bench.frames.next()).payload.toString()).toBe('the secret\n');
    expect(ends).toHaveLength(1);
    expect(ends[0]).toMatchObject({ bytesRead: 0, bytesWritten: 0, destroyed: true });
  });
});
