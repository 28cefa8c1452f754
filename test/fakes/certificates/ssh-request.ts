/** The fields of a valid request for an SSH certificate, apart from the CA's key. */
export const SSH_REQUEST = {
  publicKey: 'ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAINdamAGCsQq31Uv+08lkBzoO4XLz2qYjJa8CGmj3B1Ea',
  type: 'user',
  principals: ['deploy'],
  lifetimeSeconds: 60,
  keyId: '',
  extensions: [],
  criticalOptions: [],
} as const;
