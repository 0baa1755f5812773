package selling

import (
	byteorder "encoding/binary"
	"fmt"
	"math"
	"math/rand/v2"
)

// gguf builds a file in version 3 of llama.cpp's format.
type gguf struct {
	metadata, tensorInfos, weights []byte
	keys, tensors                  uint64
}

// The types of GGUF's values.
const (
	ggufUint32  = 4
	ggufInt32   = 5
	ggufFloat32 = 6
	ggufString  = 8
	ggufArray   = 9
)

const ggufAlignment = 32

// appendGGUF appends strings, numbers of a fixed size, and slices of such numbers.
func appendGGUF(b []byte, values ...any) []byte {
	for _, value := range values {
		if text, ok := value.(string); ok {
			b = append(byteorder.LittleEndian.AppendUint64(b, uint64(len(text))), text...)
			continue
		}
		var err error
		if b, err = byteorder.Append(b, byteorder.LittleEndian, value); err != nil {
			panic(err)
		}
	}
	return b
}

func padGGUF(b []byte) []byte { return append(b, make([]byte, -len(b)&(ggufAlignment-1))...) }

func (g *gguf) set(key string, kind uint32, value ...any) {
	g.keys++
	g.metadata = appendGGUF(appendGGUF(g.metadata, key, kind), value...)
}

// addTensor adds a matrix of 32-bit floats, row by row.
func (g *gguf) addTensor(name string, columns, rows int, weight func(row int) float32) {
	const dimensions, float32Tensor = uint32(2), uint32(0)
	g.tensors++
	g.tensorInfos = appendGGUF(g.tensorInfos, name+".weight", dimensions, uint64(columns), uint64(rows), float32Tensor, uint64(len(g.weights)))
	for i := range columns * rows {
		g.weights = byteorder.LittleEndian.AppendUint32(g.weights, math.Float32bits(weight(i/columns)))
	}
	g.weights = padGGUF(g.weights)
}

func (g *gguf) bytes() []byte {
	header := appendGGUF([]byte("GGUF"), uint32(3), g.tensors, g.keys, g.metadata, g.tensorInfos)
	return append(padGGUF(header), g.weights...)
}

// randomModel returns a language model of about 200 KB with random weights. Each token of its output is one word, and it never ends an
// answer by itself.
func randomModel() []byte {
	const width, words = 32, 256
	const normal, unknown, control, oneByte = 1, 2, 3, 6 // types of tokens
	tokens, types := []any{"<unk>", "<s>", "</s>"}, []int32{unknown, control, control}
	for b := range 256 {
		tokens, types = append(tokens, fmt.Sprintf("<0x%02X>", b)), append(types, oneByte)
	}
	firstWord := len(tokens)
	for i := range words {
		tokens, types = append(tokens, fmt.Sprintf("▁%c%c", 'a'+i/26, 'a'+i%26)), append(types, normal) // ▁ stands for a space
	}

	var g gguf
	g.set("general.architecture", ggufString, "llama")
	g.set("llama.context_length", ggufUint32, uint32(1<<20))
	g.set("llama.embedding_length", ggufUint32, uint32(width))
	g.set("llama.feed_forward_length", ggufUint32, uint32(width))
	g.set("llama.block_count", ggufUint32, uint32(1))
	g.set("llama.attention.head_count", ggufUint32, uint32(1))
	g.set("llama.attention.layer_norm_rms_epsilon", ggufFloat32, float32(1e-5))
	g.set("tokenizer.ggml.model", ggufString, "llama")
	g.set("tokenizer.ggml.tokens", ggufArray, append([]any{uint32(ggufString), uint64(len(tokens))}, tokens...)...)
	g.set("tokenizer.ggml.token_type", ggufArray, uint32(ggufInt32), uint64(len(types)), types)

	source := rand.New(rand.NewPCG(1, 2))
	random := func(int) float32 { return float32(source.NormFloat64()) / 4 }
	g.addTensor("token_embd", width, len(tokens), random)
	for _, name := range []string{"blk.0.attn_norm", "blk.0.ffn_norm", "output_norm"} {
		g.addTensor(name, width, 1, func(int) float32 { return 1 })
	}
	for _, name := range []string{"attn_q", "attn_k", "attn_v", "attn_output", "ffn_gate", "ffn_up", "ffn_down"} {
		g.addTensor("blk.0."+name, width, width, random)
	}
	// The server samples from the 40 tokens with the highest scores. About half of the words score above 0, and no other token does.
	g.addTensor("output", width, len(tokens), func(token int) float32 {
		if token < firstWord {
			return 0
		}
		return random(token)
	})
	return g.bytes()
}
