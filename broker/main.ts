#!/usr/bin/env node
/** The entry point of the `lastmile` command. */

import { inspect } from 'node:util';
import type { CliContext } from './cli/shared/context.ts';
import { isStderrJournal, withPriority } from './common/telemetry/journal.ts';

const isJournal = isStderrJournal(process.env);

if (isJournal) {
  // Node's own report would have no priority.
  process.on('uncaughtException', (error) => {
    process.stderr.write(withPriority('error', `${inspect(error)}\n`));
    process.exit(1);
  });
}

if (process.argv[2] === 'serve') {
  await serve();
} else {
  const { removeUnfinishedFilesOnSignal } = await import('./common/fs/unfinished-files.ts');
  removeUnfinishedFilesOnSignal();
  await runCommand();
}

async function serve(): Promise<void> {
  // Setting the heap flags restarts the process, so do it before loading anything else. During an upgrade the supervisor sets them.
  const { START_VARIABLE } = await import('./server/upgrade/messages.ts');
  const { reexecWithHeapFlags } = await import('./server/process/heap-flags.ts');
  if (process.env[START_VARIABLE] === undefined) reexecWithHeapFlags(process);
  if (process.argv.includes('--help') || process.argv.includes('-h')) return runCommand();
  const { prepareAddons } = await import('./server/process/addons.ts');
  const copy = prepareAddons();
  if (copy === undefined) await runCommand();
  else await import(copy.href);
}

async function runCommand(): Promise<void> {
  const { runCli } = await import('./cli/program.ts');

  // Set by deploy/launcher/lastmile.cjs, which cannot forward SIGKILL: a broker must not outlive it and keep its ports.
  const launcher = process.env['LASTMILE_LAUNCHER_PID'];
  delete process.env['LASTMILE_LAUNCHER_PID'];
  if (launcher !== undefined) {
    const watch = setInterval(() => {
      if (process.ppid === Number(launcher)) return;
      clearInterval(watch);
      process.kill(process.pid, 'SIGTERM');
    }, 500).unref();
  }

  const context: CliContext = {
    stdout: process.stdout,
    stderr: process.stderr,
    stdin: process.stdin,
    env: process.env,
    cwd: process.cwd(),
    isJournal,
  };

  // A reader such as `head` may exit early. Commands see EPIPE where they write; a broker keeps serving.
  for (const stream of [process.stdout, process.stderr]) {
    stream.on('error', (error: NodeJS.ErrnoException) => {
      // A command may still have to clean up after its terminal has closed.
      if (error.code === 'EIO' && stream.isTTY) return;
      if (error.code !== 'EPIPE') throw error;
    });
  }

  process.exitCode = await runCli(context, process.argv.slice(2));
}
