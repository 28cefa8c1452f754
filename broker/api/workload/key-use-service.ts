/** Decodes KeyUse requests, delegates them and encodes the responses. It makes no decisions. */

import { asFailure, Failure } from '../../common/errors/failure.ts';
import type { Caller } from '../../identity/caller.ts';
import type { Call } from '../../keyuse/idempotency/call.ts';
import type { Published } from '../../keyuse/operations/key-lookup.ts';
import type { WatchedKey } from '../../keyuse/operations/key-watch.ts';
import type { Content } from '../../keyuse/request-validation.ts';
import type { SignRequest__Output } from '../../proto/gen/lastmile/v1/SignRequest.ts';
import { isResumed, isRolledBack, stateStamp } from '../../state/tables/key-rows.ts';
import type { KeyUseHandlers } from '../wire/handler.ts';
import { methodCodec } from '../wire/messages.ts';
import { wireStatus } from '../wire/status.ts';
import { KeptManifests } from './kept-manifests.ts';
import type { KeyUse } from './key-use.ts';
import { idempotentOperation, operationHandler } from './operation-handler.ts';
import { type ReceiptSource, receiptHandler } from './receipts.ts';
import { type TypedSources, typedHandlers } from './typed-handlers.ts';

const SIGNATURE_FORMATS = 2;

export function keyUseHandlers(
  keyUse: KeyUse,
  receipts: ReceiptSource,
  typed: TypedSources = { profileOf: () => undefined, notBeforeOf: () => 'none', now: Date.now },
): Omit<KeyUseHandlers, 'GetTrail' | 'ListOwnApprovals' | 'WithdrawOwnApproval'> {
  const log = (leafIndex: number) => ({ origin: receipts.origin, leafIndex });
  const signCodec = methodCodec('KeyUse', 'Sign');
  const streamCodec = methodCodec('KeyUse', 'SignStream');

  const sign = idempotentOperation(keyUse, 'Sign', (caller, call, request: SignRequest__Output) =>
    keyUse.signing.sign(caller, call, {
      key: request.key,
      version: request.version,
      algorithm: request.algorithm,
      content: contentOf(request),
      der: isDer(request.signatureFormat),
      manifest: request.manifest,
      certification: request.openpgpCertification ?? undefined,
    }),
  );
  const manifests = new KeptManifests();
  const signed = async (caller: Caller, call: Call, request: SignRequest__Output) => {
    // A retry is the same request, whether it holds its list or names it.
    const sent = request.manifest;
    if (sent.length > 0) request.manifest = manifests.resolve(caller, sent);
    const { signature, version, leafIndex } = await sign(caller, call, request);
    const response = { signature, version, log: log(leafIndex) };
    return manifests.keep(caller, sent) ? { ...response, manifestKept: true } : response;
  };

  const publicKeyCodec = methodCodec('KeyUse', 'GetPublicKey');
  const listKeysCodec = methodCodec('KeyUse', 'ListKeys');
  const watchKeysCodec = methodCodec('KeyUse', 'WatchKeys');
  const confirmCodec = methodCodec('KeyUse', 'ConfirmKeyVersion');

  return {
    ...typedHandlers(keyUse, typed, log),

    Sign: async (caller, call, payload) =>
      signCodec.encode(await signed(caller, call, signCodec.decode(payload))),

    signStream: async (caller, makeCall, deadline, payload, onFailure) => {
      const request = streamCodec.decode(payload);
      const { requestId } = request;
      if (requestId === '' || Buffer.byteLength(requestId) > 64) {
        throw new Failure('REQUEST_INVALID', 'request_id must be 1 to 64 bytes');
      }
      const own =
        request.timeoutMs === 0 ? deadline : Math.min(deadline, performance.now() + request.timeoutMs);
      try {
        const call = makeCall(own, request.traceparent);
        if (request.sign === null || request.sign === undefined)
          throw new Failure('REQUEST_INVALID', 'sign is missing');
        return streamCodec.encode({ requestId, signed: await signed(caller, call, request.sign) });
      } catch (error) {
        const { code, message, details } = wireStatus(onFailure(asFailure(error)));
        return streamCodec.encode({ requestId, error: { code, message, details } });
      }
    },

    Verify: operationHandler(
      keyUse,
      'Verify',
      (caller, call, request) =>
        keyUse.verification.verify(caller, call, {
          key: request.key,
          version: request.version,
          algorithm: request.algorithm,
          content: contentOf(request),
          signature: request.signature,
          der: isDer(request.signatureFormat),
        }),
      ({ valid, version, versionsUntried }) => ({ valid, version, versionsUntried }),
    ),

    Encrypt: operationHandler(
      keyUse,
      'Encrypt',
      (caller, call, request) => keyUse.encryption.encrypt(caller, call, request),
      ({ ciphertext, version, leafIndex }) => ({ ciphertext, version, log: log(leafIndex) }),
    ),

    Decrypt: operationHandler(
      keyUse,
      'Decrypt',
      (caller, call, request) => keyUse.encryption.decrypt(caller, call, request),
      async ({ plaintext, cacheable, version, leafIndex }, caller) => ({
        ...(await plaintextFor(caller, plaintext)),
        cacheable,
        version,
        log: log(leafIndex),
      }),
    ),

    ReEncrypt: operationHandler(
      keyUse,
      'ReEncrypt',
      (caller, call, request) => keyUse.encryption.reEncrypt(caller, call, request),
      ({ ciphertext, version, leafIndex }) => ({ ciphertext, version, log: log(leafIndex) }),
    ),

    Mac: operationHandler(
      keyUse,
      'Mac',
      (caller, call, request) => keyUse.macs.compute(caller, call, request),
      ({ mac, version, leafIndex }) => ({ mac, version, log: log(leafIndex) }),
    ),

    VerifyMac: operationHandler(
      keyUse,
      'VerifyMac',
      (caller, call, request) => keyUse.macs.verify(caller, call, request),
      ({ valid, version, versionsUntried, leafIndex }) => ({
        valid,
        version,
        versionsUntried,
        log: log(leafIndex),
      }),
    ),

    GenerateDataKey: operationHandler(
      keyUse,
      'GenerateDataKey',
      (caller, call, request) => keyUse.encryption.generateDataKey(caller, call, request),
      async ({ plaintext, wrapped, cacheable, version, leafIndex }, caller) => ({
        ...(await plaintextFor(caller, plaintext)),
        wrapped,
        shared: cacheable,
        cacheable,
        version,
        log: log(leafIndex),
      }),
    ),

    GenerateRandom: operationHandler(
      keyUse,
      'GenerateRandom',
      (caller, call, request) => keyUse.random.draw(caller, call, request.length),
      ({ random, leafIndex }) => ({ random, log: log(leafIndex) }),
    ),

    GetPublicKey: async (caller, call, payload) => {
      const request = publicKeyCodec.decode(payload);
      if (!request.withPrevious) {
        const found = await keyUse.lookup.publicKey(caller, call, request);
        return publicKeyCodec.encode(publicKeyFields(found, request.all));
      }
      const { jwks, active } = await keyUse.lookup.keySet(caller, call, request);
      const fields = active && publicKeyFields(active, request.all);
      return publicKeyCodec.encode({ ...fields, keySet: JSON.stringify({ keys: jwks }) });
    },

    ListKeys: async (caller, call, payload) => {
      const keys = await keyUse.lookup.usableKeys(caller, call, listKeysCodec.decode(payload).keys);
      return listKeysCodec.encode({
        keys: keys.map(({ version, operations, pool }) => ({
          key: version.name,
          activeVersion: version.version,
          purpose: version.purpose,
          algorithms: version.algorithms,
          operations,
          pool: pool ?? null,
        })),
      });
    },

    WatchKeys: async (caller, call, payload) => {
      const news = await keyUse.watch.news(caller, call, watchKeysCodec.decode(payload));
      return watchKeysCodec.encode({ ...news, keys: news.keys.map(watchedKey) });
    },

    ClaimKey: operationHandler(
      keyUse,
      'ClaimKey',
      (caller, call, request) => keyUse.claims.serve(caller, call, request),
      ({ key, version, leafIndex }) => ({ key, version, log: log(leafIndex) }),
    ),

    ConfirmKeyVersion: async (caller, call, payload) => {
      await keyUse.confirmation.confirm(caller, call, confirmCodec.decode(payload));
      return confirmCodec.encode({});
    },

    GetReceipt: receiptHandler(keyUse, receipts),
  };
}

async function plaintextFor({ seal }: Caller, plaintext: Uint8Array) {
  return seal === undefined ? { plaintext } : { sealedPlaintext: await seal(plaintext) };
}

function watchedKey({ name, versions, needs, mayConfirm }: WatchedKey) {
  return {
    key: name,
    needs,
    mayConfirm,
    purpose: versions[0].version.purpose,
    versions: versions.map(({ version, publicKeys, isWithdrawn, usedFrom }) => ({
      version: version.version,
      state: version.state,
      algorithms: version.algorithms,
      kids: publicKeys.map(({ kid }) => kid),
      jwks: isWithdrawn ? [] : publicKeys.map(({ jwk }) => JSON.stringify(jwk)),
      usedFrom,
      stateSince: stateStamp(version),
      rolledBack: isRolledBack(version),
      resumed: isResumed(version),
    })),
  };
}

function contentOf(request: { message?: Uint8Array; digest?: Uint8Array }): Content | undefined {
  // In protobufjs, unset oneof members are not own properties.
  if (Object.hasOwn(request, 'message')) return { kind: 'message', bytes: request.message! };
  if (Object.hasOwn(request, 'digest')) return { kind: 'digest', bytes: request.digest! };
  return undefined;
}

function isDer(format: number): boolean {
  if (format >= SIGNATURE_FORMATS || format < 0)
    throw new Failure('REQUEST_INVALID', 'signature_format is not known');
  return format === 1;
}

function publicKeyFields(found: Published, all: boolean) {
  const [first, ...others] = found.keys;
  return {
    pem: all ? found.keys.map(({ pem }) => pem).join('') : first.pem,
    jwk: JSON.stringify(first.jwk),
    kid: first.kid,
    version: found.version.version,
    algorithms: found.version.algorithms,
    ...found.rotation,
    nextVersion: found.next?.version ?? 0,
    nextJwks: found.next?.keys.map(({ jwk }) => JSON.stringify(jwk)) ?? [],
    otherJwks: others.map(({ jwk }) => JSON.stringify(jwk)),
  };
}
