/** Serves kube-apiserver's KMS v2 provider and external token signer on one socket. */

import type { Service } from '../core/service.ts';
import { type Settings, UsageError } from '../core/settings.ts';
import { GrpcServer } from '../grpc/server.ts';
import { jwtMethods } from './jwt-signer.ts';
import { kmsMethods } from './kms.ts';
import { addMethods } from './methods.ts';

function isConfigured(settings: Settings): boolean {
  return (settings.text('kms-key') ?? settings.text('jwt-key')) !== undefined;
}

export const KUBERNETES: Service = {
  name: 'kubernetes',
  summary: 'Encrypt Secrets (KMS v2) and sign service account tokens for kube-apiserver',
  options: [
    { name: 'kms-key', value: 'KEY', help: 'key that encrypts data in etcd' },
    { name: 'jwt-key', value: 'KEY', help: 'key that signs service account tokens' },
    {
      name: 'jwt-verify-key',
      value: 'FILE',
      holds: 'secret',
      multiple: true,
      help: "the cluster's existing token keys",
    },
    { name: 'jwt-max-lifetime', value: 'DURATION', default: '24h', help: 'longest lifetime of a token' },
    { name: 'jwt-refresh', value: 'DURATION', default: '10s', help: 'interval of public key fetches' },
  ],
  variables: (socket) => ({ LASTMILE_KUBERNETES_SOCKET: socket }),
  isConfigured,
  start(agent) {
    if (!isConfigured(agent.settings)) throw new UsageError('give --kms-key, --jwt-key or both');
    const [kmsKey, jwtKey] = [agent.settings.text('kms-key'), agent.settings.text('jwt-key')];
    if (jwtKey === undefined && agent.settings.text('jwt-verify-key') !== undefined)
      throw new UsageError('--jwt-verify-key needs --jwt-key');
    const server = new GrpcServer((message) => agent.log(`kubernetes: ${message}`));
    const stop = new AbortController();
    if (kmsKey !== undefined) addMethods(server, 'v2.KeyManagementService', kmsMethods(agent, kmsKey));
    if (jwtKey !== undefined)
      addMethods(server, 'v1.ExternalJWTSigner', jwtMethods(agent, jwtKey, stop.signal));
    return {
      accept: (socket) => server.accept(socket),
      close: () => {
        stop.abort();
        server.close();
      },
    };
  },
};
