import { PassThrough, Writable } from 'node:stream';
import { afterEach, beforeEach, expect, it, vi } from 'vitest';
import { ProgressLine, positionText } from './progress.ts';

const CLEAR = '\r\x1b[K';

function terminal({ isTTY = true, TERM = 'xterm', columns = 80 } = {}) {
  const screen: string[] = [];
  const stream = () =>
    new Writable({
      write(chunk, _, done) {
        screen.push(String(chunk));
        done();
      },
    });
  const stderr = Object.assign(stream(), { isTTY, columns });
  const context = { stdout: stream(), stderr, stdin: new PassThrough(), env: { TERM }, cwd: '/' };
  return { ...context, screen, progress: new ProgressLine(context) };
}

beforeEach(() => void vi.useFakeTimers());
afterEach(() => void vi.useRealTimers());

it('progress appears after half a second and is cleared for warnings and the result', () => {
  const { progress, screen, stdout, stderr } = terminal();
  progress.start('audit verify');
  progress.update(positionText(1024, 20_000));
  vi.advanceTimersByTime(400);
  expect(screen).toEqual([]);
  vi.advanceTimersByTime(100);
  stderr.write('warning\n');
  vi.advanceTimersByTime(100);
  stdout.write('result\n');
  vi.advanceTimersByTime(5000);
  progress.stop();
  const line = 'Verifying: entry 1,024 of 20,000 (0 s)';
  expect(screen).toEqual([`${CLEAR}| ${line}`, CLEAR, 'warning\n', `${CLEAR}/ ${line}`, CLEAR, 'result\n']);
});

it('the progress line is truncated to fit a narrow terminal, and is cleared when the command finishes', () => {
  const { progress, screen } = terminal({ columns: 8 });
  progress.start('audit verify');
  vi.advanceTimersByTime(500);
  progress.stop();
  expect(screen).toEqual([`${CLEAR}| Verif`, CLEAR]);
});

it.each([
  ['a pipe', { isTTY: false }, 'audit verify'],
  ['a dumb terminal', { TERM: 'dumb' }, 'audit verify'],
  ['a streaming command', {}, 'audit tail'],
])('shows no progress line for %s', (_, options, command) => {
  const { progress, screen } = terminal(options);
  progress.start(command);
  vi.advanceTimersByTime(5000);
  progress.update('entry 1');
  progress.stop();
  expect(screen).toEqual([]);
});

it('progress continues after a plan, and waits while a prompt is open', () => {
  const { progress, screen, stdout, stderr } = terminal();
  Object.assign(stdout, { isTTY: true });
  progress.start('workload add');
  stdout.write('plan\n');
  stderr.write('CA passphrase: ');
  vi.advanceTimersByTime(5000);
  stderr.write('\n');
  vi.advanceTimersByTime(100);
  progress.stop();
  expect(screen).toEqual(['plan\n', 'CA passphrase: ', '\n', `${CLEAR}| Adding the workload (5 s)`, CLEAR]);
});
