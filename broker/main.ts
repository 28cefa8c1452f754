#!/usr/bin/env node
/** The `lastmile` command. With start/ the composition root: it knows everybody, and nobody imports it. */

import type { CliContext } from './cli/shared/context.ts';
import { CliError, EXIT } from './common/errors/cli-error.ts';

// Before the rest is loaded, which would be loaded twice. The broker of an upgrade has its flags from the keeper.
if (process.argv[2] === 'serve') {
  const { START_VARIABLE } = await import('./server/upgrade/messages.ts');
  const { keepHeapModest } = await import('./server/process/heap-flags.ts');
  if (process.env[START_VARIABLE] === undefined) keepHeapModest(process);
}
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
  serve: async (configPath) => {
    const { serve } = await import('./server/serve.ts');
    await explained(() => serve(configPath, process.stdout));
  },
  profileFindings: async (bytes, file) => {
    const { profileFindingsOf } = await import('./server/policy/profile-check.ts');
    return profileFindingsOf(bytes, file, Date.now());
  },
  init: async (options) => {
    const [{ makeDevelopmentInstance }, { createLog }] = await Promise.all([
      import('./cli/demo/development.ts'),
      import('./common/telemetry/log.ts'),
    ]);
    const log = createLog();
    await explained(() =>
      makeDevelopmentInstance(
        options,
        (level, message, fields) => level === 'info' || log(level, message, fields),
      ),
    );
    const { printable } = await import('./cli/shared/output.ts');
    process.stdout.write(`Instance ready in ${printable(options.directory)}\n`);
  },
  initProduction: async (options) => {
    const { makeProductionConfiguration } = await import('./cli/init/init-production.ts');
    return explained(() => makeProductionConfiguration(options));
  },
  addClient: async (client) => {
    const { addClientTo } = await import('./server/dev/client-files.ts');
    return explained(() => addClientTo(client));
  },
  checkConfig: async (file) => {
    const { checkConfig } = await import('./cli/local/check-config.ts');
    return explained(() => checkConfig(file));
  },
  doctor: async (options) => {
    const { diagnose } = await import('./cli/doctor/doctor.ts');
    return explained(() => diagnose(options));
  },
  acceptLog: async (configPath, reason) => {
    const { acceptLog } = await import('./server/backup/accept-log.ts');
    return explained(() => acceptLog(configPath, reason));
  },
  backups: async () => {
    const { create, verify, restore } = (await import('./server/backup/backups.ts')).BACKUPS;
    return {
      create: (options) => explained(() => create(options)),
      verify: (directory, keys) => explained(() => verify(directory, keys)),
      restore: (options) => explained(() => restore(options)),
    };
  },
  memberKey: async (file) => {
    const { memberKey } = await import('./server/cluster/member-key.ts');
    return explained(() => memberKey(file));
  },
  leaveCluster: async (options) => {
    const { leaveCluster } = await import('./server/backup/leaving.ts');
    return explained(() => leaveCluster(options));
  },
  demo: async (options) => {
    const { demonstrate } = await import('./cli/demo/demo.ts');
    await explained(() => demonstrate(options, process.stdout));
  },
};

// Whoever read what we print may go, as `head` does. Commands learn of it where they write; a broker serves on.
for (const stream of [process.stdout, process.stderr]) {
  stream.on('error', (error: NodeJS.ErrnoException) => {
    if (error.code !== 'EPIPE') throw error;
  });
}

/** What an operator can mend is told without a stack. */
async function explained<T>(run: () => Promise<T>): Promise<T> {
  try {
    return await run();
  } catch (error) {
    const name = error instanceof Error ? error.name : '';
    if (
      [
        'ConfigError',
        'PolicyError',
        'InitError',
        'StateError',
        'TlsError',
        'GatewayError',
        'AuditError',
        'AcceptError',
        'Failure',
      ].includes(name)
    ) {
      const { INCONSISTENT_LOG } = await import('./cli/shared/failure.ts');
      throw new CliError(
        name === 'ConfigError' || name === 'PolicyError' ? EXIT.usage : EXIT.failed,
        (error as Error).message,
        {
          cause: error,
          ...((error as { reason?: unknown }).reason === 'AUDIT_INCONSISTENT'
            ? { advice: INCONSISTENT_LOG }
            : {}),
        },
      );
    }
    throw error;
  }
}

process.exitCode = await runCli(context, process.argv.slice(2));
