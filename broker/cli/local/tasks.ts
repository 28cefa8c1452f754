/** The work that commands do on this machine instead of through the API. Each task loads its code on first use. */

import { CliError, EXIT } from '../../common/errors/cli-error.ts';

/** Errors that an operator can fix, by name, with the exit code of each. Any other error is a bug and keeps its stack. */
const EXIT_CODES = new Map<string, 1 | 2>([
  ['ConfigError', EXIT.usage],
  ['PinSourceError', EXIT.usage],
  ['PolicyError', EXIT.usage],
  ['YamlEditError', EXIT.failed],
  ...['InitError', 'StateError', 'TlsError', 'GatewayError', 'AuditError', 'AcceptError', 'Failure'].map(
    (name) => [name, EXIT.failed] as const,
  ),
]);

export function lazy<Args extends unknown[], Result>(
  load: () => Promise<(...args: Args) => Result>,
): (...args: Args) => Promise<Awaited<Result>> {
  return async (...args): Promise<Awaited<Result>> => {
    try {
      return await (await load())(...args);
    } catch (cause) {
      const exitCode = cause instanceof Error ? EXIT_CODES.get(cause.name) : undefined;
      if (exitCode === undefined) throw cause;
      const { message, reason } = cause as Error & { readonly reason?: unknown };
      const { INCONSISTENT_LOG_HINT } = await import('../shared/failure.ts');
      throw new CliError(exitCode, message, {
        cause,
        ...(reason === 'AUDIT_INCONSISTENT' ? { advice: INCONSISTENT_LOG_HINT } : {}),
      });
    }
  };
}

const backups = async () => (await import('../../server/backup/backups.ts')).BACKUPS;

export const tasks = {
  serve: lazy(async () => (await import('../../server/serve.ts')).serve),
  init: lazy(async () => (await import('../demo/development.ts')).createDevelopmentInstance),
  initProduction: lazy(
    async () => (await import('../init/init-production.ts')).createProductionConfiguration,
  ),
  initOwnCa: lazy(async () => (await import('../init/init-own-ca.ts')).initWithOwnCa),
  demo: lazy(async () => (await import('../demo/demo.ts')).runDemo),
  doctor: lazy(async () => (await import('../doctor/doctor.ts')).diagnose),
  addClient: lazy(async () => (await import('../../server/dev/client-files.ts')).addClientTo),
  addOwnClient: lazy(async () => (await import('../ca/identity-files.ts')).addOwnClient),
  renewCertificates: lazy(async () => (await import('../ca/renewal.ts')).renewInstance),
  checkConfig: lazy(async () => (await import('./check-config.ts')).checkConfig),
  profileFindings: lazy(async () => (await import('../../server/policy/profile-check.ts')).profileFindingsOf),
  acceptLog: lazy(async () => (await import('../../server/backup/accept-log.ts')).acceptLog),
  createBackup: lazy(async () => (await backups()).create),
  verifyBackup: lazy(async () => (await backups()).verify),
  restore: lazy(async () => (await backups()).restore),
  memberKey: lazy(async () => (await import('../../server/cluster/member-key.ts')).ensureMemberKey),
  leaveCluster: lazy(async () => (await import('../../server/backup/leave-cluster.ts')).leaveCluster),
};
