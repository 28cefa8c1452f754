import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { text } from 'node:stream/consumers';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { CommandLine } from '../../../test/fakes/commands/command-line.ts';
import { MAIN } from '../../../test/fakes/commands/run-command.ts';
import { refusal } from '../../../test/fakes/network/fake-broker.ts';

let shell: CommandLine;
beforeAll(async () => {
  shell = await CommandLine.start();
});
afterAll(() => shell.stop());

describe('a command that acts on several targets', () => {
  it('continues after one target fails, and prints the same error as it would for that target alone', async () => {
    const approval = '1f0c5a0ec3b1d96bd2f1c7e5a4c3b2a1';
    shell.broker.answers.set('AcceptToken', (request) => {
      if (request['token'] === 'a')
        throw refusal('APPROVAL_REQUIRED', 'no', '0 of 2 are there', { approval });
      if (request['token'] === 'b') throw refusal('REQUEST_INVALID', 'no', 'there is no token b');
      return { log: { origin: 'example.org/log', leafIndex: 7 } };
    });
    const several = ['tokens', 'accept', 'a=01', 'b=02', 'c=03', '--reason', 'flashed'];
    const { code, out, err } = await shell.run(several);
    expect([code, out]).toEqual([1, 'c now refers to the token with serial 03\n']);
    for (const pair of ['a=01', 'b=02']) {
      const alone = await shell.run(['tokens', 'accept', pair, '--reason', 'flashed']);
      expect(err).toContain(`${pair}: ${alone.err}`);
    }
    expect(err).toContain(`lastmile approvals show ${approval}`);
    expect(err.endsWith('error: 2 of 3 failed\n')).toBe(true);
    const machine = await shell.run([...several, '--json']);
    expect(JSON.parse(machine.out)).toMatchObject([
      { subject: 'a=01', error: { reason: 'APPROVAL_REQUIRED', approval } },
      { subject: 'b=02', error: { reason: 'REQUEST_INVALID' } },
      { token: 'c', serial: '03' },
    ]);
    expect(JSON.parse(machine.err)).toEqual({ error: { message: '2 of 3 failed' } });
  });

  it.each([
    ['>/dev/full', undefined, /^error: cannot write standard output: .*ENOSPC.*\n$/],
    ['2>/dev/full', 'a', /^$/],
  ])('changes every target under %s, and exits 1', async (redirection, refused, message) => {
    const asked: unknown[] = [];
    shell.broker.answers.set('CreateCsr', ({ key }) => {
      asked.push(key);
      if (key === refused) throw refusal('REQUEST_INVALID', 'no', 'there is no such key');
      return {
        version: 2,
        requests: [{ der: Buffer.of(1) }],
        log: { origin: 'example.org/log', leafIndex: 7 },
      };
    });
    // This command prints no summary, so only the check at its end can report the lost lines.
    const script = `exec "$@" keys csr a b c ${redirection}`;
    const child = spawn('sh', ['-c', script, 'sh', process.execPath, MAIN], { cwd: shell.cwd });
    const [err, [code]] = await Promise.all([text(child.stderr), once(child, 'exit')]);
    expect({ asked, code, err }).toEqual({
      asked: ['a', 'b', 'c'],
      code: 1,
      err: expect.stringMatching(message),
    });
  });
});
