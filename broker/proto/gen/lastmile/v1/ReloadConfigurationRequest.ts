// Original file: broker/proto/lastmile/v1/admin.proto


export interface ReloadConfigurationRequest {
}

export interface ReloadConfigurationRequest__Output {
}
