/// FT.INFO. It has the fields of Redis' reply that describe an index, and those of its statistics that a2 keeps.
import A2Base
import A2NodeState
import A2RESP
import A2Search

final class CensusTask: IndexTask {
    private var census = IndexCensus()
    private var failure: IndexPart.Failure?

    override func visit(_ slice: PartSlice, _ visit: PartitionVisit, pass: Int) throws(CommandError) -> Int {
        var added = slice.part.census
        added[.documents] = slice.documentCount
        for figure in IndexCensus.Figure.allCases { census[figure] += added[figure] }
        if added[.failures] > 0 { failure = slice.part.latestFailure }
        return slice.end
    }

    override func writeFindings(to bytes: inout ByteBuffer) throws(CommandError) {
        for figure in IndexCensus.Figure.allCases.prefix(3) { bytes.append(varint: census[figure]) }
        bytes.append(words: failure.map { [$0.key, Array($0.reason.utf8)] } ?? [])
    }

    override func addFindings(from reader: inout ByteReader) throws(CommandError) {
        for figure in IndexCensus.Figure.allCases.prefix(3) { census[figure] += Int(min(reader.varint(), 1 << 48)) }
        if case let words = reader.words(), words.count == 2 {
            failure = IndexPart.Failure(key: words[0], reason: words[1].text)
        }
    }

    override func writeReply(to reply: inout ReplyWriter, randomWord: UInt64) throws(CommandError) {
        let schema = index.schema
        let hasVectors = schema.fields.contains { if case .vector = $0.kind { true } else { false } }
        let statistics = statistics
        reply.map(12 + statistics.count + (schema.customStopWords == nil ? 0 : 1) + (hasVectors ? 1 : 0))
        reply.simple("index_name")
        reply.bulk(bytes: index.name)
        reply.simple("index_options")
        reply.array(0)
        reply.simple("index_definition")
        writeDefinition(to: &reply)
        reply.simple("attributes")
        reply.array(schema.fields.count)
        for field in schema.fields { field.describe(to: &reply) }
        let counts: [(StaticString, IndexCensus.Figure)] = [
            ("num_docs", .documents), ("max_doc_id", .numbers), ("num_terms", .terms), ("num_records", .postings),
            ("hash_indexing_failures", .failures),
        ]
        for (label, figure) in counts {
            reply.simple(label)
            reply.integer(census[figure])
        }
        for (label, value) in statistics {
            reply.simple(label)
            reply.double(value)
        }
        reply.simple("indexing")
        reply.integer(0)
        reply.simple("percent_indexed")
        reply.double(1)
        if let words = schema.customStopWords {
            reply.simple("stopwords_list")
            reply.array(words.count)
            for word in words { reply.bulk(bytes: word) }
        }
        if hasVectors {
            reply.simple("vector_search")
            reply.bulk("linear scan without a graph; M, EF_CONSTRUCTION and EPSILON have no effect")
        }
        reply.simple("Index Errors")
        reply.map(3)
        reply.simple("indexing failures")
        reply.integer(census[.failures])
        reply.simple("last indexing error")
        reply.bulk(failure?.reason ?? "N/A")
        reply.simple("last indexing error key")
        reply.bulk(bytes: failure?.key ?? Array("N/A".utf8))
    }

    private var statistics: [(StaticString, Double)] {
        func megabytes(_ figure: IndexCensus.Figure) -> Double { Double(census[figure]) / Double(1 << 20) }
        func ratio(_ figure: IndexCensus.Figure, _ other: IndexCensus.Figure) -> Double {
            Double(census[figure]) / Double(max(census[other], 1))
        }
        return [
            ("inverted_sz_mb", megabytes(.postingBytes)), ("offset_vectors_sz_mb", megabytes(.positionBytes)),
            ("doc_table_size_mb", megabytes(.documentBytes)), ("key_table_size_mb", megabytes(.keyBytes)),
            ("total_index_memory_sz_mb", megabytes(.footprintBytes)),
            ("records_per_doc_avg", ratio(.postings, .numbers)),
            ("bytes_per_record_avg", ratio(.postingBytes, .postings)),
            ("offsets_per_term_avg", ratio(.positions, .postings)),
            ("offset_bits_per_record_avg", 8 * ratio(.positionBytes, .positions)),
        ]
    }

    private func writeDefinition(to reply: inout ReplyWriter) {
        let schema = index.schema
        let hasLanguage = schema.language != Stemmer.defaultLanguage
        let options: [(label: StaticString, text: [UInt8]?)] = [
            ("filter", schema.filter), ("language_field", schema.languageField), ("score_field", schema.scoreField),
            ("payload_field", schema.payloadField),
        ]
        reply.map((hasLanguage ? 4 : 3) + options.count { $0.text != nil })
        reply.simple("key_type")
        reply.bulk(schema.keyType.rawValue)
        reply.simple("prefixes")
        reply.array(schema.prefixes.count)
        for prefix in schema.prefixes { reply.bulk(bytes: prefix) }
        if hasLanguage {
            reply.simple("default_language")
            reply.bulk(schema.language)
        }
        reply.simple("default_score")
        reply.double(schema.score)
        for case (let label, let text?) in options {
            reply.simple(label)
            reply.bulk(bytes: text)
        }
    }
}

extension Field {
    private enum Property {
        case text([UInt8])
        case integer(Int)
        case double(Double)

        init(_ word: String) { self = .text(Array(word.utf8)) }
    }

    private var kindProperties: [(StaticString, Property)] {
        switch kind {
        case .text(let weight): return [("type", Property("TEXT")), ("WEIGHT", .double(weight))]
        case .tag(let separator):
            return [("type", Property("TAG")), ("SEPARATOR", .text(separator.map { [$0] } ?? []))]
        case .numeric: return [("type", Property("NUMERIC"))]
        case .geo: return [("type", Property("GEO"))]
        case .vector(let format):
            let common: [(StaticString, Property)] = [
                ("type", Property("VECTOR")), ("algorithm", Property(format.graph == nil ? "FLAT" : "HNSW")),
                ("data_type", Property(format.element.rawValue)), ("dim", .integer(format.dimensions)),
                ("distance_metric", Property(format.metric.rawValue)),
            ]
            guard let graph = format.graph else { return common }
            return common + [("M", .integer(graph.edgeCount)), ("ef_construction", .integer(graph.constructionWidth))]
        }
    }

    /// In RESP2 the flags follow the pairs in the same array.
    fileprivate func describe(to reply: inout ReplyWriter) {
        let properties = [("identifier", .text(identifier)), ("attribute", .text(name))] + kindProperties
        let flags = Flag.allCases.filter(has)
        let hasMaps = reply.protocolVersion == 3
        if hasMaps { reply.map(properties.count + 1) } else { reply.array(2 * properties.count + flags.count) }
        for (label, property) in properties {
            reply.simple(label)
            switch property {
            case .text(let text): reply.bulk(bytes: text)
            case .integer(let integer): reply.integer(integer)
            case .double(let double): reply.double(double)
            }
        }
        if hasMaps {
            reply.simple("flags")
            reply.array(flags.count)
        }
        for flag in flags { reply.bulk(flag.rawValue) }
    }
}
