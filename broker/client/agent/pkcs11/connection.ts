/** Dispatches the p11-kit RPC calls of one application, and owns its sessions. */

import { LastmileError } from '../../client.ts';
import { type Agent, describeError } from '../core/agent.ts';
import { CKR, fail, returnValueOf } from './errors.ts';
import type { Reply } from './frames.ts';
import { GENERATE, MECHANISM_TYPES, mechanismInfo } from './mechanisms.ts';
import { CKF_RW_SESSION, Session } from './session.ts';
import type { Token } from './token.ts';
import { lengthOnly, padded, type Reader, sized, UNAVAILABLE, uint32, ulong, ulongArray } from './wire.ts';

const HANDSHAKE = 'PRIVATE-GNOME-KEYRING-PKCS11-PROTOCOL-V-1';
const SLOT = 0;
const MAX_SESSIONS = 1024;
const CKF_TOKEN_PRESENT = 0x1;
const CKF_WRITE_PROTECTED = 0x2;
/** CKF_RNG, CKF_USER_PIN_INITIALIZED and CKF_TOKEN_INITIALIZED. Login is not required. */
const TOKEN_FLAGS = 0x1 | 0x8 | 0x400;
const CKU_SO = 0;
const MANUFACTURER = padded('Lastmile', 32);
const VERSION = Buffer.of(1, 0);
const INFO = [Buffer.of(2, 40), MANUFACTURER, ulong(0), padded('lastmile-agent', 32), VERSION];
const SLOT_INFO = [padded('lastmile-agent', 64), MANUFACTURER, ulong(CKF_TOKEN_PRESENT), VERSION, VERSION];

type Answer<On> = (on: On, request: Reader) => Reply | Promise<Reply>;
/** The call's name, the signatures of its request and reply, and its handler. */
type Call<On> = readonly [name: string, request: string, reply: string, answer: Answer<On>];

/** By p11-kit's call id. The first argument of each is a session handle. */
const SESSION_CALLS: Readonly<Record<number, Call<Session>>> = {
  24: ['C_GetAttributeValue', 'uufA', 'aAu', (session, request) => session.attributes(request)],
  26: ['C_FindObjectsInit', 'uaA', '', (session, request) => session.findInit(request)],
  27: ['C_FindObjects', 'ufu', 'au', (session, request) => session.find(request)],
  28: ['C_FindObjectsFinal', 'u', '', (session, request) => session.findFinal(request)],
  37: ['C_DigestInit', 'uM', '', (session, request) => session.init('digest', request)],
  38: ['C_Digest', 'uayfy', 'ay', (session, request) => session.finish('digest', request, true)],
  39: ['C_DigestUpdate', 'uay', '', (session, request) => session.update('digest', request)],
  41: ['C_DigestFinal', 'ufy', 'ay', (session, request) => session.finish('digest', request, false)],
  42: ['C_SignInit', 'uMu', '', (session, request) => session.init('sign', request)],
  43: ['C_Sign', 'uayfy', 'ay', (session, request) => session.finish('sign', request, true)],
  44: ['C_SignUpdate', 'uay', '', (session, request) => session.update('sign', request)],
  45: ['C_SignFinal', 'ufy', 'ay', (session, request) => session.finish('sign', request, false)],
  48: ['C_VerifyInit', 'uMu', '', (session, request) => session.init('verify', request)],
  49: ['C_Verify', 'uayay', '', (session, request) => session.verify(request, true)],
  50: ['C_VerifyUpdate', 'uay', '', (session, request) => session.update('verify', request)],
  51: ['C_VerifyFinal', 'uay', '', (session, request) => session.verify(request, false)],
  64: ['C_GenerateRandom', 'ufy', 'ay', (session, request) => session.random(request)],
};
/** The session calls that need a key pool. */
const POOL_CALLS: Readonly<Record<number, Call<Session>>> = {
  22: ['C_DestroyObject', 'uu', '', (session, request) => session.destroy(request)],
  59: ['C_GenerateKeyPair', 'uMaAaA', 'uu', (session, request) => session.generateKeyPair(request)],
};
const C_INITIALIZE = 1;
const C_SEED_RANDOM = 63;
/** C_InitToken, C_InitPIN, C_SetPIN, and the calls that create, change or destroy objects. */
const WRITING_CALLS = new Set([9, 14, 15, 20, 21, 22, 25, 58, 59, 61, 62]);

export class Connection {
  static readonly #CALLS: Readonly<Record<number, Call<Connection>>> = {
    1: ['C_Initialize', 'ayyay', '', (self, request) => self.#initialize(request)],
    2: ['C_Finalize', '', '', (self) => self.#finalize()],
    3: ['C_GetInfo', '', 'vsusv', () => INFO],
    4: ['C_GetSlotList', 'yfu', 'au', slotList],
    5: ['C_GetSlotInfo', 'u', 'ssuvv', inSlot(() => SLOT_INFO)],
    6: ['C_GetTokenInfo', 'u', 'ssssuuuuuuuuuuuvvs', inSlot((self) => self.#tokenInfo())],
    7: ['C_GetMechanismList', 'ufu', 'au', inSlot((self, request) => self.#mechanisms(request))],
    8: ['C_GetMechanismInfo', 'uu', 'uuu', inSlot((self, request) => self.#mechanismInfo(request))],
    10: ['C_OpenSession', 'uu', 'u', inSlot((self, request) => self.#open(request.ulong()))],
    11: ['C_CloseSession', 'u', '', (self, request) => self.close([request.ulong()])],
    12: ['C_CloseAllSessions', 'u', '', inSlot((self) => self.close())],
    13: ['C_GetSessionInfo', 'u', 'uuuu', (self, request) => self.#sessionInfo(request.ulong())],
    18: ['C_Login', 'uuay', '', (self, request) => self.#login(request)],
    19: ['C_Logout', 'u', '', (self, request) => self.#logout(request.ulong())],
  };

  readonly #agent: Agent;
  readonly #token: Token;
  readonly #sessions = new Map<number, Session>();
  #lastHandle = 0;
  #isInitialized = false;
  #isLoggedIn = false;

  constructor(agent: Agent, token: Token) {
    this.#agent = agent;
    this.#token = token;
  }

  /** Returns the reply to one request. Never throws or rejects: a failure becomes p11-kit's error message. */
  answer(request: Reader): Reply | Promise<Reply> {
    let name = 'a call';
    const failed = (error: unknown): Reply => {
      const result = returnValueOf(error);
      // `Agent.call` has logged the broker's errors.
      if (!(error instanceof LastmileError))
        this.#agent.log(`pkcs11: ${name}: CKR_${result}: ${describeError(error)}`);
      return [...header(0, 'u'), ulong(CKR[result])];
    };
    try {
      const id = request.uint32();
      const ofSession = SESSION_CALLS[id] ?? (this.#token.hasPool ? POOL_CALLS[id] : undefined);
      const ofConnection = Connection.#CALLS[id];
      const call = ofSession ?? ofConnection ?? unsupported(id);
      name = call[0];
      if (request.sized().toString('latin1') !== call[1])
        fail('ARGUMENTS_BAD', `the message's signature is not \`${call[1]}\``);
      if (!this.#isInitialized && id !== C_INITIALIZE)
        fail('CRYPTOKI_NOT_INITIALIZED', 'call C_Initialize first');
      const session = ofSession && this.#session(request.ulong());
      if (session?.isBusy) fail('OPERATION_ACTIVE', 'another thread is using this session');
      const reply = session ? ofSession![3](session, request) : ofConnection![3](this, request);
      const succeeded = (values: Reply): Reply => [...header(id, call[2]), ...values];
      if (!(reply instanceof Promise)) return succeeded(reply);
      session!.isBusy = true;
      return reply.then(succeeded, failed).finally(() => {
        session!.isBusy = false;
      });
    } catch (error) {
      return failed(error);
    }
  }

  /** Closes the given sessions, or all. */
  close(handles: readonly number[] = [...this.#sessions.keys()]): Reply {
    for (const handle of handles) {
      this.#session(handle).close();
      this.#sessions.delete(handle);
    }
    if (this.#sessions.size === 0) this.#isLoggedIn = false;
    return [];
  }

  #initialize(request: Reader): Reply {
    if (request.bytes().toString('latin1') !== HANDSHAKE)
      fail('GENERAL_ERROR', 'the handshake is wrong; load p11-kit-client.so as the module');
    if (this.#isInitialized) fail('CRYPTOKI_ALREADY_INITIALIZED', 'it was called before');
    this.#isInitialized = true;
    return [];
  }

  #finalize(): Reply {
    this.#isInitialized = false;
    return this.close();
  }

  #mechanisms(request: Reader): Reply {
    const generating = this.#token.hasPool ? Object.values(GENERATE) : [];
    return list([...MECHANISM_TYPES, ...generating], request.capacity());
  }

  #mechanismInfo(request: Reader): Reply {
    return mechanismInfo(request.ulong(), this.#token.hasPool).map(ulong);
  }

  #tokenInfo(): Reply {
    const tokenFlags = this.#token.hasPool ? TOKEN_FLAGS : TOKEN_FLAGS | CKF_WRITE_PROTECTED;
    const pinLengths = [255, 0];
    const writing = [...this.#sessions.values()].filter(({ flags }) => flags & CKF_RW_SESSION).length;
    return [
      ...[padded('lastmile', 32), MANUFACTURER, padded('lastmile-agent', 16), padded('1', 16)],
      ...[tokenFlags, MAX_SESSIONS, this.#sessions.size, MAX_SESSIONS, writing, ...pinLengths].map(ulong),
      ...[UNAVAILABLE, UNAVAILABLE, UNAVAILABLE, UNAVAILABLE, VERSION, VERSION, padded('', 16)],
    ];
  }

  /** Also accepts read-write sessions, which some tools open just to sign. */
  #open(flags: number): Reply {
    if (this.#sessions.size >= MAX_SESSIONS)
      fail('SESSION_COUNT', `the application has ${MAX_SESSIONS} open sessions; close some`);
    this.#sessions.set(++this.#lastHandle, new Session(this.#agent, this.#token, flags & 0x6));
    return [ulong(this.#lastHandle)];
  }

  #session(handle: number): Session {
    return this.#sessions.get(handle) ?? fail('SESSION_HANDLE_INVALID', `session ${handle} is not open`);
  }

  #sessionInfo(handle: number): Reply {
    const { flags } = this.#session(handle);
    // CKS_RO_PUBLIC_SESSION is 0. Login adds 1, and read-write access adds 2.
    return [SLOT, (flags & CKF_RW_SESSION) + Number(this.#isLoggedIn), flags, 0].map(ulong);
  }

  /** Ignores the PIN: the socket's permissions and the workload's identity control access. */
  #login(request: Reader): Reply {
    this.#session(request.ulong());
    if (request.ulong() === CKU_SO) fail('USER_TYPE_INVALID', 'the token has no security officer');
    this.#isLoggedIn = true;
    return [];
  }

  #logout(handle: number): Reply {
    this.#session(handle);
    this.#isLoggedIn = false;
    return [];
  }
}

function header(id: number, signature: string): Buffer[] {
  return [uint32(id), sized(Buffer.from(signature))];
}

/** Wraps the handler of a call whose first argument is a slot id. */
function inSlot(answer: Answer<Connection>): Answer<Connection> {
  return (connection, request) => {
    if (request.ulong() !== SLOT) fail('SLOT_ID_INVALID', `the only slot is ${SLOT}`);
    return answer(connection, request);
  };
}

function list(values: readonly number[], capacity: number): Reply {
  return capacity < values.length ? lengthOnly(values.length) : ulongArray(values);
}

function slotList(_: Connection, request: Reader): Reply {
  // Skip `tokenPresent`: the slot always has its token.
  request.byte();
  return list([SLOT], request.capacity());
}

function unsupported(id: number): never {
  if (WRITING_CALLS.has(id)) {
    fail(
      'TOKEN_WRITE_PROTECTED',
      'manage keys in the broker, and put certificates in --certificates; to generate key pairs, give --key-pool',
    );
  }
  if (id === C_SEED_RANDOM) fail('RANDOM_SEED_NOT_SUPPORTED', 'the generator takes no seed');
  fail('FUNCTION_NOT_SUPPORTED', `p11-kit call ${id} is not for signing, verifying or hashing`);
}
