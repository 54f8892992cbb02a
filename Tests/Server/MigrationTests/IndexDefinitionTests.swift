/// `a2 migrate` reads the definition of a search index back from FT.INFO.
import A2RESP
import Testing

@testable import A2Migration
@testable import A2RedisLink

@Suite struct IndexDefinitionTests {
    private func list(_ words: String) -> [ReplyValue] {
        words.split(separator: " ").map { word in
            Int64(word).map(ReplyValue.integer) ?? .bulk(word == "''" ? [] : Array(word.utf8))
        }
    }

    private func definition(options: String) -> IndexDefinition {
        let fields = [
            "identifier $.t attribute type type TEXT WEIGHT 0.5 SORTABLE UNF NOSTEM",
            "identifier $.g attribute g type TAG SEPARATOR '' INDEXMISSING",
            "identifier $.v attribute v type VECTOR algorithm HNSW data_type FLOAT32 dim 2 distance_metric L2 M 8",
        ]
        let info: [ReplyValue] =
            list("index_definition") + [.array(list(options + " prefixes") + [.array(list("a: b:"))])]
            + list("attributes") + [.array(fields.map { .array(list($0)) })] + list("stopwords_list") + [.array([])]
        return IndexDefinition(name: Array("i".utf8), info: .array(info))
    }

    @Test("The fields of FT.INFO become the arguments of FT.CREATE")
    func words() {
        let definition = definition(options: "key_type JSON default_score 1")
        let expected = """
            ON JSON SCORE 1 PREFIX 2 a: b: STOPWORDS 0 SCHEMA $.t AS type TEXT WEIGHT 0.5 SORTABLE UNF NOSTEM \
            $.g AS g TAG INDEXMISSING $.v AS v VECTOR HNSW 8 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2 M 8
            """
        #expect(definition.words == expected.utf8.split(separator: 32).map(Array.init))
        #expect(definition.objection == nil)
    }

    @Test("An option that a2 lacks is an obstacle")
    func objection() {
        #expect(
            definition(options: "key_type JSON filter matched_terms()").objection?.contains("matched_terms") == true)
    }
}
