import type * as grpc from '@grpc/grpc-js';
import type { EnumTypeDefinition, MessageTypeDefinition } from '@grpc/proto-loader';

import type { Any as _google_protobuf_Any, Any__Output as _google_protobuf_Any__Output } from './google/protobuf/Any.ts';
import type { Status as _google_rpc_Status, Status__Output as _google_rpc_Status__Output } from './google/rpc/Status.ts';
import type { CitedEntry as _lastmile_v1_CitedEntry, CitedEntry__Output as _lastmile_v1_CitedEntry__Output } from './lastmile/v1/CitedEntry.ts';
import type { ClaimKeyRequest as _lastmile_v1_ClaimKeyRequest, ClaimKeyRequest__Output as _lastmile_v1_ClaimKeyRequest__Output } from './lastmile/v1/ClaimKeyRequest.ts';
import type { ClaimKeyResponse as _lastmile_v1_ClaimKeyResponse, ClaimKeyResponse__Output as _lastmile_v1_ClaimKeyResponse__Output } from './lastmile/v1/ClaimKeyResponse.ts';
import type { ConfirmKeyVersionRequest as _lastmile_v1_ConfirmKeyVersionRequest, ConfirmKeyVersionRequest__Output as _lastmile_v1_ConfirmKeyVersionRequest__Output } from './lastmile/v1/ConfirmKeyVersionRequest.ts';
import type { ConfirmKeyVersionResponse as _lastmile_v1_ConfirmKeyVersionResponse, ConfirmKeyVersionResponse__Output as _lastmile_v1_ConfirmKeyVersionResponse__Output } from './lastmile/v1/ConfirmKeyVersionResponse.ts';
import type { Confirmation as _lastmile_v1_Confirmation, Confirmation__Output as _lastmile_v1_Confirmation__Output } from './lastmile/v1/Confirmation.ts';
import type { Confirmed as _lastmile_v1_Confirmed, Confirmed__Output as _lastmile_v1_Confirmed__Output } from './lastmile/v1/Confirmed.ts';
import type { DecryptRequest as _lastmile_v1_DecryptRequest, DecryptRequest__Output as _lastmile_v1_DecryptRequest__Output } from './lastmile/v1/DecryptRequest.ts';
import type { DecryptResponse as _lastmile_v1_DecryptResponse, DecryptResponse__Output as _lastmile_v1_DecryptResponse__Output } from './lastmile/v1/DecryptResponse.ts';
import type { EncryptRequest as _lastmile_v1_EncryptRequest, EncryptRequest__Output as _lastmile_v1_EncryptRequest__Output } from './lastmile/v1/EncryptRequest.ts';
import type { EncryptResponse as _lastmile_v1_EncryptResponse, EncryptResponse__Output as _lastmile_v1_EncryptResponse__Output } from './lastmile/v1/EncryptResponse.ts';
import type { GenerateDataKeyRequest as _lastmile_v1_GenerateDataKeyRequest, GenerateDataKeyRequest__Output as _lastmile_v1_GenerateDataKeyRequest__Output } from './lastmile/v1/GenerateDataKeyRequest.ts';
import type { GenerateDataKeyResponse as _lastmile_v1_GenerateDataKeyResponse, GenerateDataKeyResponse__Output as _lastmile_v1_GenerateDataKeyResponse__Output } from './lastmile/v1/GenerateDataKeyResponse.ts';
import type { GenerateRandomRequest as _lastmile_v1_GenerateRandomRequest, GenerateRandomRequest__Output as _lastmile_v1_GenerateRandomRequest__Output } from './lastmile/v1/GenerateRandomRequest.ts';
import type { GenerateRandomResponse as _lastmile_v1_GenerateRandomResponse, GenerateRandomResponse__Output as _lastmile_v1_GenerateRandomResponse__Output } from './lastmile/v1/GenerateRandomResponse.ts';
import type { GetPublicKeyRequest as _lastmile_v1_GetPublicKeyRequest, GetPublicKeyRequest__Output as _lastmile_v1_GetPublicKeyRequest__Output } from './lastmile/v1/GetPublicKeyRequest.ts';
import type { GetPublicKeyResponse as _lastmile_v1_GetPublicKeyResponse, GetPublicKeyResponse__Output as _lastmile_v1_GetPublicKeyResponse__Output } from './lastmile/v1/GetPublicKeyResponse.ts';
import type { GetReceiptRequest as _lastmile_v1_GetReceiptRequest, GetReceiptRequest__Output as _lastmile_v1_GetReceiptRequest__Output } from './lastmile/v1/GetReceiptRequest.ts';
import type { GetReceiptResponse as _lastmile_v1_GetReceiptResponse, GetReceiptResponse__Output as _lastmile_v1_GetReceiptResponse__Output } from './lastmile/v1/GetReceiptResponse.ts';
import type { GetTrailRequest as _lastmile_v1_GetTrailRequest, GetTrailRequest__Output as _lastmile_v1_GetTrailRequest__Output } from './lastmile/v1/GetTrailRequest.ts';
import type { GetTrailResponse as _lastmile_v1_GetTrailResponse, GetTrailResponse__Output as _lastmile_v1_GetTrailResponse__Output } from './lastmile/v1/GetTrailResponse.ts';
import type { KeyUseClient as _lastmile_v1_KeyUseClient, KeyUseDefinition as _lastmile_v1_KeyUseDefinition } from './lastmile/v1/KeyUse.ts';
import type { ListKeysRequest as _lastmile_v1_ListKeysRequest, ListKeysRequest__Output as _lastmile_v1_ListKeysRequest__Output } from './lastmile/v1/ListKeysRequest.ts';
import type { ListKeysResponse as _lastmile_v1_ListKeysResponse, ListKeysResponse__Output as _lastmile_v1_ListKeysResponse__Output } from './lastmile/v1/ListKeysResponse.ts';
import type { ListOwnApprovalsRequest as _lastmile_v1_ListOwnApprovalsRequest, ListOwnApprovalsRequest__Output as _lastmile_v1_ListOwnApprovalsRequest__Output } from './lastmile/v1/ListOwnApprovalsRequest.ts';
import type { ListOwnApprovalsResponse as _lastmile_v1_ListOwnApprovalsResponse, ListOwnApprovalsResponse__Output as _lastmile_v1_ListOwnApprovalsResponse__Output } from './lastmile/v1/ListOwnApprovalsResponse.ts';
import type { LogPosition as _lastmile_v1_LogPosition, LogPosition__Output as _lastmile_v1_LogPosition__Output } from './lastmile/v1/LogPosition.ts';
import type { MacRequest as _lastmile_v1_MacRequest, MacRequest__Output as _lastmile_v1_MacRequest__Output } from './lastmile/v1/MacRequest.ts';
import type { MacResponse as _lastmile_v1_MacResponse, MacResponse__Output as _lastmile_v1_MacResponse__Output } from './lastmile/v1/MacResponse.ts';
import type { OpenPgpCertification as _lastmile_v1_OpenPgpCertification, OpenPgpCertification__Output as _lastmile_v1_OpenPgpCertification__Output } from './lastmile/v1/OpenPgpCertification.ts';
import type { OwnApproval as _lastmile_v1_OwnApproval, OwnApproval__Output as _lastmile_v1_OwnApproval__Output } from './lastmile/v1/OwnApproval.ts';
import type { PoolKey as _lastmile_v1_PoolKey, PoolKey__Output as _lastmile_v1_PoolKey__Output } from './lastmile/v1/PoolKey.ts';
import type { PublicKeyApplicant as _lastmile_v1_PublicKeyApplicant, PublicKeyApplicant__Output as _lastmile_v1_PublicKeyApplicant__Output } from './lastmile/v1/PublicKeyApplicant.ts';
import type { RawCiphertext as _lastmile_v1_RawCiphertext, RawCiphertext__Output as _lastmile_v1_RawCiphertext__Output } from './lastmile/v1/RawCiphertext.ts';
import type { ReEncryptRequest as _lastmile_v1_ReEncryptRequest, ReEncryptRequest__Output as _lastmile_v1_ReEncryptRequest__Output } from './lastmile/v1/ReEncryptRequest.ts';
import type { ReEncryptResponse as _lastmile_v1_ReEncryptResponse, ReEncryptResponse__Output as _lastmile_v1_ReEncryptResponse__Output } from './lastmile/v1/ReEncryptResponse.ts';
import type { ReconciliationFinding as _lastmile_v1_ReconciliationFinding, ReconciliationFinding__Output as _lastmile_v1_ReconciliationFinding__Output } from './lastmile/v1/ReconciliationFinding.ts';
import type { RequestContext as _lastmile_v1_RequestContext, RequestContext__Output as _lastmile_v1_RequestContext__Output } from './lastmile/v1/RequestContext.ts';
import type { SignCertificateRequest as _lastmile_v1_SignCertificateRequest, SignCertificateRequest__Output as _lastmile_v1_SignCertificateRequest__Output } from './lastmile/v1/SignCertificateRequest.ts';
import type { SignCertificateResponse as _lastmile_v1_SignCertificateResponse, SignCertificateResponse__Output as _lastmile_v1_SignCertificateResponse__Output } from './lastmile/v1/SignCertificateResponse.ts';
import type { SignDsseRequest as _lastmile_v1_SignDsseRequest, SignDsseRequest__Output as _lastmile_v1_SignDsseRequest__Output } from './lastmile/v1/SignDsseRequest.ts';
import type { SignDsseResponse as _lastmile_v1_SignDsseResponse, SignDsseResponse__Output as _lastmile_v1_SignDsseResponse__Output } from './lastmile/v1/SignDsseResponse.ts';
import type { SignJwtRequest as _lastmile_v1_SignJwtRequest, SignJwtRequest__Output as _lastmile_v1_SignJwtRequest__Output } from './lastmile/v1/SignJwtRequest.ts';
import type { SignJwtResponse as _lastmile_v1_SignJwtResponse, SignJwtResponse__Output as _lastmile_v1_SignJwtResponse__Output } from './lastmile/v1/SignJwtResponse.ts';
import type { SignRequest as _lastmile_v1_SignRequest, SignRequest__Output as _lastmile_v1_SignRequest__Output } from './lastmile/v1/SignRequest.ts';
import type { SignResponse as _lastmile_v1_SignResponse, SignResponse__Output as _lastmile_v1_SignResponse__Output } from './lastmile/v1/SignResponse.ts';
import type { SignSshCertificateRequest as _lastmile_v1_SignSshCertificateRequest, SignSshCertificateRequest__Output as _lastmile_v1_SignSshCertificateRequest__Output } from './lastmile/v1/SignSshCertificateRequest.ts';
import type { SignSshCertificateResponse as _lastmile_v1_SignSshCertificateResponse, SignSshCertificateResponse__Output as _lastmile_v1_SignSshCertificateResponse__Output } from './lastmile/v1/SignSshCertificateResponse.ts';
import type { SignStreamRequest as _lastmile_v1_SignStreamRequest, SignStreamRequest__Output as _lastmile_v1_SignStreamRequest__Output } from './lastmile/v1/SignStreamRequest.ts';
import type { SignStreamResponse as _lastmile_v1_SignStreamResponse, SignStreamResponse__Output as _lastmile_v1_SignStreamResponse__Output } from './lastmile/v1/SignStreamResponse.ts';
import type { SubjectAttribute as _lastmile_v1_SubjectAttribute, SubjectAttribute__Output as _lastmile_v1_SubjectAttribute__Output } from './lastmile/v1/SubjectAttribute.ts';
import type { UnconfirmedBroker as _lastmile_v1_UnconfirmedBroker, UnconfirmedBroker__Output as _lastmile_v1_UnconfirmedBroker__Output } from './lastmile/v1/UnconfirmedBroker.ts';
import type { UsableKey as _lastmile_v1_UsableKey, UsableKey__Output as _lastmile_v1_UsableKey__Output } from './lastmile/v1/UsableKey.ts';
import type { VerifyMacRequest as _lastmile_v1_VerifyMacRequest, VerifyMacRequest__Output as _lastmile_v1_VerifyMacRequest__Output } from './lastmile/v1/VerifyMacRequest.ts';
import type { VerifyMacResponse as _lastmile_v1_VerifyMacResponse, VerifyMacResponse__Output as _lastmile_v1_VerifyMacResponse__Output } from './lastmile/v1/VerifyMacResponse.ts';
import type { VerifyRequest as _lastmile_v1_VerifyRequest, VerifyRequest__Output as _lastmile_v1_VerifyRequest__Output } from './lastmile/v1/VerifyRequest.ts';
import type { VerifyResponse as _lastmile_v1_VerifyResponse, VerifyResponse__Output as _lastmile_v1_VerifyResponse__Output } from './lastmile/v1/VerifyResponse.ts';
import type { WatchKeysRequest as _lastmile_v1_WatchKeysRequest, WatchKeysRequest__Output as _lastmile_v1_WatchKeysRequest__Output } from './lastmile/v1/WatchKeysRequest.ts';
import type { WatchKeysResponse as _lastmile_v1_WatchKeysResponse, WatchKeysResponse__Output as _lastmile_v1_WatchKeysResponse__Output } from './lastmile/v1/WatchKeysResponse.ts';
import type { WatchedKey as _lastmile_v1_WatchedKey, WatchedKey__Output as _lastmile_v1_WatchedKey__Output } from './lastmile/v1/WatchedKey.ts';
import type { WatchedVersion as _lastmile_v1_WatchedVersion, WatchedVersion__Output as _lastmile_v1_WatchedVersion__Output } from './lastmile/v1/WatchedVersion.ts';
import type { WithdrawOwnApprovalRequest as _lastmile_v1_WithdrawOwnApprovalRequest, WithdrawOwnApprovalRequest__Output as _lastmile_v1_WithdrawOwnApprovalRequest__Output } from './lastmile/v1/WithdrawOwnApprovalRequest.ts';
import type { WithdrawOwnApprovalResponse as _lastmile_v1_WithdrawOwnApprovalResponse, WithdrawOwnApprovalResponse__Output as _lastmile_v1_WithdrawOwnApprovalResponse__Output } from './lastmile/v1/WithdrawOwnApprovalResponse.ts';

type SubtypeConstructor<Constructor extends new (...args: any) => any, Subtype> = {
  new(...args: ConstructorParameters<Constructor>): Subtype;
};

export interface ProtoGrpcType {
  google: {
    protobuf: {
      Any: MessageTypeDefinition<_google_protobuf_Any, _google_protobuf_Any__Output>
    }
    rpc: {
      Status: MessageTypeDefinition<_google_rpc_Status, _google_rpc_Status__Output>
    }
  }
  lastmile: {
    v1: {
      CitedEntry: MessageTypeDefinition<_lastmile_v1_CitedEntry, _lastmile_v1_CitedEntry__Output>
      ClaimKeyRequest: MessageTypeDefinition<_lastmile_v1_ClaimKeyRequest, _lastmile_v1_ClaimKeyRequest__Output>
      ClaimKeyResponse: MessageTypeDefinition<_lastmile_v1_ClaimKeyResponse, _lastmile_v1_ClaimKeyResponse__Output>
      ConfirmKeyVersionRequest: MessageTypeDefinition<_lastmile_v1_ConfirmKeyVersionRequest, _lastmile_v1_ConfirmKeyVersionRequest__Output>
      ConfirmKeyVersionResponse: MessageTypeDefinition<_lastmile_v1_ConfirmKeyVersionResponse, _lastmile_v1_ConfirmKeyVersionResponse__Output>
      Confirmation: MessageTypeDefinition<_lastmile_v1_Confirmation, _lastmile_v1_Confirmation__Output>
      Confirmed: MessageTypeDefinition<_lastmile_v1_Confirmed, _lastmile_v1_Confirmed__Output>
      DecryptRequest: MessageTypeDefinition<_lastmile_v1_DecryptRequest, _lastmile_v1_DecryptRequest__Output>
      DecryptResponse: MessageTypeDefinition<_lastmile_v1_DecryptResponse, _lastmile_v1_DecryptResponse__Output>
      EncryptRequest: MessageTypeDefinition<_lastmile_v1_EncryptRequest, _lastmile_v1_EncryptRequest__Output>
      EncryptResponse: MessageTypeDefinition<_lastmile_v1_EncryptResponse, _lastmile_v1_EncryptResponse__Output>
      GenerateDataKeyRequest: MessageTypeDefinition<_lastmile_v1_GenerateDataKeyRequest, _lastmile_v1_GenerateDataKeyRequest__Output>
      GenerateDataKeyResponse: MessageTypeDefinition<_lastmile_v1_GenerateDataKeyResponse, _lastmile_v1_GenerateDataKeyResponse__Output>
      GenerateRandomRequest: MessageTypeDefinition<_lastmile_v1_GenerateRandomRequest, _lastmile_v1_GenerateRandomRequest__Output>
      GenerateRandomResponse: MessageTypeDefinition<_lastmile_v1_GenerateRandomResponse, _lastmile_v1_GenerateRandomResponse__Output>
      GetPublicKeyRequest: MessageTypeDefinition<_lastmile_v1_GetPublicKeyRequest, _lastmile_v1_GetPublicKeyRequest__Output>
      GetPublicKeyResponse: MessageTypeDefinition<_lastmile_v1_GetPublicKeyResponse, _lastmile_v1_GetPublicKeyResponse__Output>
      GetReceiptRequest: MessageTypeDefinition<_lastmile_v1_GetReceiptRequest, _lastmile_v1_GetReceiptRequest__Output>
      GetReceiptResponse: MessageTypeDefinition<_lastmile_v1_GetReceiptResponse, _lastmile_v1_GetReceiptResponse__Output>
      GetTrailRequest: MessageTypeDefinition<_lastmile_v1_GetTrailRequest, _lastmile_v1_GetTrailRequest__Output>
      GetTrailResponse: MessageTypeDefinition<_lastmile_v1_GetTrailResponse, _lastmile_v1_GetTrailResponse__Output>
      KeyUse: SubtypeConstructor<typeof grpc.Client, _lastmile_v1_KeyUseClient> & { service: _lastmile_v1_KeyUseDefinition }
      ListKeysRequest: MessageTypeDefinition<_lastmile_v1_ListKeysRequest, _lastmile_v1_ListKeysRequest__Output>
      ListKeysResponse: MessageTypeDefinition<_lastmile_v1_ListKeysResponse, _lastmile_v1_ListKeysResponse__Output>
      ListOwnApprovalsRequest: MessageTypeDefinition<_lastmile_v1_ListOwnApprovalsRequest, _lastmile_v1_ListOwnApprovalsRequest__Output>
      ListOwnApprovalsResponse: MessageTypeDefinition<_lastmile_v1_ListOwnApprovalsResponse, _lastmile_v1_ListOwnApprovalsResponse__Output>
      LogPosition: MessageTypeDefinition<_lastmile_v1_LogPosition, _lastmile_v1_LogPosition__Output>
      MacRequest: MessageTypeDefinition<_lastmile_v1_MacRequest, _lastmile_v1_MacRequest__Output>
      MacResponse: MessageTypeDefinition<_lastmile_v1_MacResponse, _lastmile_v1_MacResponse__Output>
      OpenPgpCertification: MessageTypeDefinition<_lastmile_v1_OpenPgpCertification, _lastmile_v1_OpenPgpCertification__Output>
      OwnApproval: MessageTypeDefinition<_lastmile_v1_OwnApproval, _lastmile_v1_OwnApproval__Output>
      PoolKey: MessageTypeDefinition<_lastmile_v1_PoolKey, _lastmile_v1_PoolKey__Output>
      PublicKeyApplicant: MessageTypeDefinition<_lastmile_v1_PublicKeyApplicant, _lastmile_v1_PublicKeyApplicant__Output>
      RawCiphertext: MessageTypeDefinition<_lastmile_v1_RawCiphertext, _lastmile_v1_RawCiphertext__Output>
      ReEncryptRequest: MessageTypeDefinition<_lastmile_v1_ReEncryptRequest, _lastmile_v1_ReEncryptRequest__Output>
      ReEncryptResponse: MessageTypeDefinition<_lastmile_v1_ReEncryptResponse, _lastmile_v1_ReEncryptResponse__Output>
      ReconciliationFinding: MessageTypeDefinition<_lastmile_v1_ReconciliationFinding, _lastmile_v1_ReconciliationFinding__Output>
      RequestContext: MessageTypeDefinition<_lastmile_v1_RequestContext, _lastmile_v1_RequestContext__Output>
      SignCertificateRequest: MessageTypeDefinition<_lastmile_v1_SignCertificateRequest, _lastmile_v1_SignCertificateRequest__Output>
      SignCertificateResponse: MessageTypeDefinition<_lastmile_v1_SignCertificateResponse, _lastmile_v1_SignCertificateResponse__Output>
      SignDsseRequest: MessageTypeDefinition<_lastmile_v1_SignDsseRequest, _lastmile_v1_SignDsseRequest__Output>
      SignDsseResponse: MessageTypeDefinition<_lastmile_v1_SignDsseResponse, _lastmile_v1_SignDsseResponse__Output>
      SignJwtRequest: MessageTypeDefinition<_lastmile_v1_SignJwtRequest, _lastmile_v1_SignJwtRequest__Output>
      SignJwtResponse: MessageTypeDefinition<_lastmile_v1_SignJwtResponse, _lastmile_v1_SignJwtResponse__Output>
      SignRequest: MessageTypeDefinition<_lastmile_v1_SignRequest, _lastmile_v1_SignRequest__Output>
      SignResponse: MessageTypeDefinition<_lastmile_v1_SignResponse, _lastmile_v1_SignResponse__Output>
      SignSshCertificateRequest: MessageTypeDefinition<_lastmile_v1_SignSshCertificateRequest, _lastmile_v1_SignSshCertificateRequest__Output>
      SignSshCertificateResponse: MessageTypeDefinition<_lastmile_v1_SignSshCertificateResponse, _lastmile_v1_SignSshCertificateResponse__Output>
      SignStreamRequest: MessageTypeDefinition<_lastmile_v1_SignStreamRequest, _lastmile_v1_SignStreamRequest__Output>
      SignStreamResponse: MessageTypeDefinition<_lastmile_v1_SignStreamResponse, _lastmile_v1_SignStreamResponse__Output>
      SignatureFormat: EnumTypeDefinition
      SubjectAttribute: MessageTypeDefinition<_lastmile_v1_SubjectAttribute, _lastmile_v1_SubjectAttribute__Output>
      UnconfirmedBroker: MessageTypeDefinition<_lastmile_v1_UnconfirmedBroker, _lastmile_v1_UnconfirmedBroker__Output>
      UsableKey: MessageTypeDefinition<_lastmile_v1_UsableKey, _lastmile_v1_UsableKey__Output>
      VerifyMacRequest: MessageTypeDefinition<_lastmile_v1_VerifyMacRequest, _lastmile_v1_VerifyMacRequest__Output>
      VerifyMacResponse: MessageTypeDefinition<_lastmile_v1_VerifyMacResponse, _lastmile_v1_VerifyMacResponse__Output>
      VerifyRequest: MessageTypeDefinition<_lastmile_v1_VerifyRequest, _lastmile_v1_VerifyRequest__Output>
      VerifyResponse: MessageTypeDefinition<_lastmile_v1_VerifyResponse, _lastmile_v1_VerifyResponse__Output>
      WatchKeysRequest: MessageTypeDefinition<_lastmile_v1_WatchKeysRequest, _lastmile_v1_WatchKeysRequest__Output>
      WatchKeysResponse: MessageTypeDefinition<_lastmile_v1_WatchKeysResponse, _lastmile_v1_WatchKeysResponse__Output>
      WatchedKey: MessageTypeDefinition<_lastmile_v1_WatchedKey, _lastmile_v1_WatchedKey__Output>
      WatchedVersion: MessageTypeDefinition<_lastmile_v1_WatchedVersion, _lastmile_v1_WatchedVersion__Output>
      WithdrawOwnApprovalRequest: MessageTypeDefinition<_lastmile_v1_WithdrawOwnApprovalRequest, _lastmile_v1_WithdrawOwnApprovalRequest__Output>
      WithdrawOwnApprovalResponse: MessageTypeDefinition<_lastmile_v1_WithdrawOwnApprovalResponse, _lastmile_v1_WithdrawOwnApprovalResponse__Output>
    }
  }
}

