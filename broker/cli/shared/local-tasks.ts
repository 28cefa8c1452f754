/** The broker code that commands run on this machine instead of through the API. Each task loads on first use. */

import { lazy } from './lazy.ts';

const backups = async () => (await import('../../server/backup/backups.ts')).BACKUPS;

export const tasks = {
  serve: lazy(async () => (await import('../../server/serve.ts')).serve),
  startRefusalOf: lazy(async () => (await import('../../state/start-refusal.ts')).startRefusalOf),
  acceptLog: lazy(async () => (await import('../../server/backup/accept-log.ts')).acceptLog),
  createBackup: lazy(async () => (await backups()).create),
  addBackupToSeries: lazy(async () => (await backups()).addToSeries),
  verifyBackup: lazy(async () => (await backups()).verify),
  restore: lazy(async () => (await backups()).restore),
  discardHistory: lazy(async () => (await backups()).discardHistory),
  enterInstance: lazy(async () => (await import('../../server/config/service-user.ts')).enterInstance),
  memberKey: lazy(async () => (await import('../../server/cluster/member-key.ts')).ensureMemberKey),
  leaveCluster: lazy(async () => (await import('../../server/backup/leave-cluster.ts')).leaveCluster),
};
