// Repeats one job with the library, or with Go's own cryptography. See service.ts.
package main

import (
	"bytes"
	"context"
	"crypto/aes"
	"crypto/cipher"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"os"
	"strconv"
	"syscall"
	"time"

	"lastmile.example/lastmile"
	pb "lastmile.example/lastmile/lastmilev1"
)

const (
	signing = "payments/jwt"
	data    = "payments/data"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func check(isRight bool) {
	if !isRight {
		panic("a result is wrong")
	}
}

func cpuMs() float64 {
	var usage syscall.Rusage
	check(syscall.Getrusage(syscall.RUSAGE_SELF, &usage) == nil)
	return float64(usage.Utime.Nano()+usage.Stime.Nano()) / 1e6
}

func main() {
	job := os.Args[1]
	message := bytes.Repeat([]byte{7}, must(strconv.Atoi(os.Args[3])))
	secret := make([]byte, 32)
	rand.Read(secret)
	gcm := must(cipher.NewGCMWithRandomNonce(must(aes.NewCipher(secret))))
	private := must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	options := []lastmile.Option{lastmile.WithTimeout(28 * time.Second)}
	if job == "seal-cached" {
		options = append(options, lastmile.WithDataKeyCache(10*time.Minute, 10_000))
	}
	client := must(lastmile.Connect("payments", options...))
	defer client.Close()
	ctx := context.Background()

	sign := func() []byte {
		return must(client.Sign(ctx, &pb.SignRequest{Key: signing, Content: &pb.SignRequest_Message{Message: message}})).Signature
	}
	plainSign := func() []byte {
		digest := sha256.Sum256(message)
		return must(ecdsa.SignASN1(rand.Reader, private, digest[:]))
	}
	signature := plainSign()
	if job == "verify" {
		signature = sign()
	}
	seal := func() {
		sealed := must(client.Seal(ctx, &pb.EncryptRequest{Key: data, Plaintext: message}))
		check(bytes.Equal(message, must(client.Open(ctx, &pb.DecryptRequest{Key: data, Ciphertext: sealed.Ciphertext})).Plaintext))
	}
	once := map[string]func(){
		"sign": func() { sign() },
		"verify": func() {
			must(client.Verify(ctx, &pb.VerifyRequest{Key: signing, Content: &pb.VerifyRequest_Message{Message: message}, Signature: signature}))
		},
		"sign-jwt": func() {
			must(client.SignJWT(ctx, &pb.SignJwtRequest{Key: "payments/statements", Claims: []byte(`{"aud":"bank"}`), LifetimeSeconds: 60}))
		},
		"mac": func() { must(client.MAC(ctx, &pb.MacRequest{Key: "payments/webhook", Message: message})) },
		"encrypt": func() {
			encrypted := must(client.Encrypt(ctx, &pb.EncryptRequest{Key: data, Plaintext: message}))
			check(bytes.Equal(message, must(client.Decrypt(ctx, &pb.DecryptRequest{Key: data, Ciphertext: encrypted.Ciphertext})).Plaintext))
		},
		"seal":        seal,
		"seal-cached": seal,
		"plain-sign":  func() { plainSign() },
		"plain-verify": func() {
			digest := sha256.Sum256(message)
			check(ecdsa.VerifyASN1(&private.PublicKey, digest[:], signature))
		},
		"plain-mac": func() {
			mac := hmac.New(sha256.New, secret)
			mac.Write(message)
			mac.Sum(nil)
		},
		"plain-encrypt": func() {
			check(bytes.Equal(message, must(gcm.Open(nil, nil, gcm.Seal(nil, nil, message, nil), nil))))
		},
	}[job]
	once()
	before := cpuMs()
	for range must(strconv.Atoi(os.Args[2])) {
		once()
	}
	fmt.Fprintln(os.Stderr, "cpu_ms", cpuMs()-before)
}
