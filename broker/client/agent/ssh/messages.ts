/** Parses the requests of the SSH agent protocol (draft-ietf-sshm-ssh-agent), and the data that they ask to sign. */

const REQUEST_IDENTITIES = 11;
const SIGN_REQUEST = 13;
const EXTENSION = 27;
const USERAUTH_REQUEST = 50;

export class SshRequestError extends Error {}

export interface SignRequest {
  readonly type: 'sign';
  readonly blob: Buffer;
  readonly data: Buffer;
  readonly flags: number;
}

export class Reader {
  rest: Buffer;
  readonly #name: string;

  constructor(bytes: Buffer, name: string = 'the request') {
    this.#name = name;
    this.rest = bytes;
  }

  take(length: number): Buffer {
    if (length > this.rest.length) throw new SshRequestError(`${this.#name} is truncated`);
    const taken = this.rest.subarray(0, length);
    this.rest = this.rest.subarray(length);
    return taken;
  }

  string(): Buffer {
    return this.take(this.take(4).readUInt32BE());
  }
}

/** @param message a frame without its length @throws SshRequestError */
export function parseRequest(message: Buffer): SignRequest | { readonly type: 'list' | 'bind' | 'forward' } {
  const reader = new Reader(message);
  const type = reader.take(1)[0];
  if (type === EXTENSION && reader.string().toString() === 'session-bind@openssh.com') {
    // The last field is `is_forwarding` (OpenSSH's PROTOCOL.agent).
    return { type: reader.rest.at(-1) ? 'forward' : 'bind' };
  }
  if (type !== REQUEST_IDENTITIES && type !== SIGN_REQUEST)
    throw new SshRequestError(`request type ${type} is not supported: this agent only lists keys and signs`);
  const request =
    type === SIGN_REQUEST
      ? ({
          type: 'sign',
          blob: reader.string(),
          data: reader.string(),
          flags: reader.take(4).readUInt32BE(),
        } as const)
      : ({ type: 'list' } as const);
  if (reader.rest.length > 0) throw new SshRequestError('the request has trailing data');
  return request;
}

/** Describes a login (RFC 4252, section 7) or an SSHSIG (OpenSSH's PROTOCOL.sshsig) for approvers and auditors. */
export function describeData(data: Buffer): string {
  const reader = new Reader(data);
  const name = (): string =>
    reader
      .string()
      .toString('utf8', 0, 128)
      .replace(/[\p{C}\p{Z}]/gu, '?');
  try {
    if (data.toString('latin1', 0, 6) === 'SSHSIG') {
      reader.take(6);
      return `SSH signature for ${name()}`;
    }
    reader.string(); // the session identifier
    if (reader.take(1)[0] === USERAUTH_REQUEST) return `SSH login as ${name()}`;
  } catch {
    // Other data is signed too, such as a certificate for `ssh-keygen -Us`.
  }
  return 'unrecognised data from an SSH client';
}
